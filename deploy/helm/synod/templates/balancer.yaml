{{- $name := include "synod.name" . -}}
{{- $values := .Values.balancer -}}
{{- $metadata := include "synod.metadata" (list $ "balancer" "-balancer") -}}
{{- $labels := include "synod.labels" (list $ "balancer") -}}
{{- /* The balancers discover the other members, and forget them when they are removed. */ -}}
{{- $backends := list -}}
{{- range $ordinal := until (min 3 .Values.nodes.replicas | int) -}}
{{- $backends = append $backends (printf "%s-node-%d.$(POD_NAMESPACE).svc:2379" $name $ordinal) -}}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "synod.metadata" (list $ "balancer" "" $values.service.annotations) | nindent 2 }}
spec:
  type: {{ $values.service.type }}
  {{- include "synod.ipFamilies" $ }}
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: grpc, port: 2379, targetPort: grpc }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
{{- with $values.autoscaling }}
{{- if .enabled }}
{{- if gt (int .minReplicas) (int .maxReplicas) }}
{{- fail "balancer.autoscaling.minReplicas must not exceed maxReplicas" }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- $metadata | nindent 2 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-balancer }
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ .targetCPUUtilizationPercentage }} }
  # Every pod that stops makes its clients reconnect, so scale down slowly.
  behavior:
    scaleDown:
      policies: [{ type: Pods, value: 1, periodSeconds: 120 }]
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  {{- if not $values.autoscaling.enabled }}
  replicas: {{ $values.replicas }}
  {{- end }}
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      {{- include "synod.podMetadata" (list $ "balancer" $values) | nindent 6 }}
    spec:
      {{- include "synod.podSpec" (list $ $values) | nindent 6 }}
      {{- if not $values.topologySpreadConstraints }}
      {{- include "synod.topologySpread" (list $ "balancer") | nindent 6 }}
      {{- end }}
      terminationGracePeriodSeconds: 30
      containers:
        - name: balancer
          {{- include "synod.container" (list $ $values) | nindent 10 }}
          command: [synod-balancer]
          args:
            - --listen=0.0.0.0:2379
            - --backends={{ join "," $backends }}
            - --advertise-client-urls={{ include "synod.scheme" . }}://{{ $name }}.$(POD_NAMESPACE).svc:2379
            - --policy={{ $values.policy }}
            {{- with $values.pools }}
            - {{ printf "--pools=%s" (toJson .) | quote }}
            {{- end }}
            {{- with $values.routes }}
            - {{ printf "--routes=%s" (toJson .) | quote }}
            {{- end }}
            - --threads={{ $values.threads }}
            {{- with $values.maxConnectionAge }}
            - --max-connection-age={{ . }}
            {{- end }}
            - --admin-listen=0.0.0.0:2381
            {{- if $values.consoleData }}
            {{- if and .Values.tls.enabled (not .Values.auth.balancerSecret) }}
            {{- fail "balancer.consoleData with tls.enabled requires authentication; enable it and set auth.balancerSecret" }}
            {{- end }}
            - --console-data
            - --console-data-clients=127.0.0.1,::1
            {{- end }}
            # Changing the routing requires kubectl exec or kubectl port-forward.
            - --admin-grpc-listen=127.0.0.1:2382
            {{- if .Values.tls.enabled }}
            - --cert-file=/etc/synod/tls/tls.crt
            - --key-file=/etc/synod/tls/tls.key
            - --trusted-ca-file=/etc/synod/tls/ca.crt
            - --client-cert-auth
            - --backend-cert-file=/etc/synod/tls/tls.crt
            - --backend-key-file=/etc/synod/tls/tls.key
            - --backend-trusted-ca-file=/etc/synod/tls/ca.crt
            {{- end }}
            {{- range $values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            {{- with .Values.auth.balancerSecret }}
            - name: BACKEND_USERNAME
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: username } }
            - name: BACKEND_PASSWORD
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } }
            - name: SYNOD_BALANCER_BACKEND_USER
              value: $(BACKEND_USERNAME):$(BACKEND_PASSWORD)
            {{- end }}
            {{- include "synod.items" $values.extraEnv | nindent 12 }}
          ports:
            - { name: grpc, containerPort: 2379 }
            - { name: http-admin, containerPort: 2381 }
          # The Service still routes connections to a terminating pod for a short time. Delay the
          # shutdown, because a draining balancer does not accept connections.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          startupProbe:
            httpGet: { path: /healthz, port: http-admin }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: http-admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A balancer is ready while any node responds, with or without a quorum.
          readinessProbe:
            httpGet: { path: /readyz, port: http-admin }
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 5
      {{- if or .Values.tls.enabled $values.secrets }}
          volumeMounts:
            {{- if .Values.tls.enabled }}
            - { name: balancer-tls, mountPath: /etc/synod/tls, readOnly: true }
            {{- end }}
            {{- range $i, $secret := $values.secrets }}
            - { name: secret-{{ $i }}, mountPath: /etc/synod/secrets/{{ $secret }}, readOnly: true }
            {{- end }}
      volumes:
        {{- if .Values.tls.enabled }}
        {{- include "synod.tlsVolume" (list $ "balancer") | nindent 8 }}
        {{- end }}
        {{- range $i, $secret := $values.secrets }}
        - { name: secret-{{ $i }}, secret: { secretName: {{ quote $secret }} } }
        {{- end }}
      {{- end }}
