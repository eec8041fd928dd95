{{- $name := include "synod.name" . -}}
{{- $values := .Values.balancer -}}
{{- $metadata := include "synod.metadata" (list $ "balancer" "-balancer") -}}
{{- $labels := include "synod.labels" (list $ "balancer") -}}
# The balancers reload this file, so their pod template must not depend on its contents.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $metadata | nindent 2 }}
data:
  balancer.json: |
    {{- include "synod.balancerFile" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "synod.metadata" (list $ "balancer" "" $values.service.annotations) | nindent 2 }}
spec:
  {{- include "synod.exposure" (list $ "service") | nindent 2 }}
  {{- include "synod.ipFamilies" $ }}
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: grpc, port: 2379, targetPort: grpc }
---
# Reaches the users' own services, but never the store.
apiVersion: v1
kind: Service
metadata:
  {{- include "synod.metadata" (list $ "balancer" "-services" $values.userServices.annotations) | nindent 2 }}
spec:
  {{- include "synod.exposure" (list $ "userServices") | nindent 2 }}
  {{- include "synod.ipFamilies" $ }}
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: grpc, port: 50051, targetPort: grpc-services }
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
          {{- include "synod.balancerProcess" (list $ false) | nindent 10 }}
          ports:
            - { name: grpc, containerPort: 2379 }
            - { name: grpc-services, containerPort: 50051 }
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
      volumes:
        {{- include "synod.balancerVolumes" . | nindent 8 }}
