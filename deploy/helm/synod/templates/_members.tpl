{{/* Maps the name of each shard to its values, which default to those of the root's voters. */}}
{{- define "synod.shards" -}}
{{- $shards := dict -}}
{{- range $entry := .Values.shards -}}
{{- if hasKey $shards $entry.name }}{{ fail (printf "shards lists %s twice" $entry.name) }}{{ end -}}
{{- $values := set (deepCopy $.Values.nodes) "replicas" 3 -}}
{{- range $key, $value := $entry }}{{ $_ := set $values $key $value }}{{ end -}}
{{- $_ := set $values "storage" (merge dict $values.storage $.Values.nodes.storage) -}}
{{- $_ = set $shards $entry.name $values -}}
{{- end -}}
{{- toYaml $shards -}}
{{- end -}}

{{/* (COMPONENT). Distinguishes a shard's seeds and token from those of the root. */}}
{{- define "synod.clusterSuffix" -}}
{{- if hasPrefix "shard-" . }}-{{ . }}{{ end -}}
{{- end -}}

{{/* (list $ COMPONENT VALUES). The list of the voters of the root or of a shard. */}}
{{- define "synod.seeds" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $members := list -}}
{{- range $ordinal := until (int (last .).replicas) -}}
{{- $pod := printf "%s-%s-%d" (include "synod.name" $) $component $ordinal -}}
{{- $members = append $members (printf "%s=%s://%s.%s.svc:2380" $pod (include "synod.scheme" $) $pod $.Release.Namespace) -}}
{{- end -}}
# Nodes read this list when they start. It is not part of the pod templates, so that changing the
# number of voters does not restart any node.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "synod.metadata" (list $ $component (print (include "synod.clusterSuffix" $component) "-seeds")) | nindent 2 }}
data:
  initial-cluster: {{ join "," $members }}
{{- end -}}

{{/* (list $ COMPONENT VALUES). These three lists configure a node, and also its restore. */}}
{{- define "synod.nodeArgs" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $values := last . -}}
{{- $prefix := include "synod.name" $ -}}
{{- $cluster := print $prefix (include "synod.clusterSuffix" $component) -}}
{{- $scheme := include "synod.scheme" $ -}}
- --name=$(POD_NAME)
- --data-dir=/var/lib/synod/data
- --listen-client-urls={{ $scheme }}://0.0.0.0:2379
- --advertise-client-urls={{ $scheme }}://$(POD_NAME).$(POD_NAMESPACE).svc:2379
- --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
- --initial-advertise-peer-urls={{ $scheme }}://$(POD_NAME).$(POD_NAMESPACE).svc:2380
- --listen-metrics-urls=http://0.0.0.0:2381
- --initial-cluster=$(INITIAL_CLUSTER)
- --initial-cluster-state=auto
- --initial-cluster-token={{ $cluster }}
- --allow-auto-join
# A removed member stays idle until its pod is replaced, and then joins again.
- --instance-id=$(POD_UID)
- --max-learners=16
{{- $priorities := list }}
{{- range $ordinal, $priority := $values.leaderPriorities }}
{{- $priorities = append $priorities (printf "%s-%s-%d=%d" $prefix $component $ordinal (int $priority)) }}
{{- end }}
{{- with $priorities }}
- --leader-priority={{ join "," . }}
{{- end }}
{{- if $.Values.reconciler.enabled }}
# When several voters stop at once, the quorum lasts until the reconciler has removed them.
- --quorum-stop-timeout={{ int $.Values.reconciler.timeoutSeconds }}s
{{- end }}
{{- if eq $component "replica" }}
- --read-replica
{{- end }}
{{- if $.Values.tls.enabled }}
- --cert-file=/etc/synod/tls/tls.crt
- --key-file=/etc/synod/tls/tls.key
- --trusted-ca-file=/etc/synod/tls/ca.crt
- --client-cert-auth
- {{ printf "--trusted-balancer-cn=%s" $.Values.tls.commonNames.balancer | quote }}
- --peer-cert-file=/etc/synod/peer-tls/tls.crt
- --peer-key-file=/etc/synod/peer-tls/tls.key
- --peer-trusted-ca-file=/etc/synod/peer-tls/ca.crt
- --peer-client-cert-auth
- {{ printf "--peer-cert-allowed-cn=%s" $.Values.tls.commonNames.peer | quote }}
{{- end }}
{{- range $values.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end -}}

{{- define "synod.nodeEnv" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $values := last . -}}
{{- $prefix := include "synod.name" $ -}}
{{- $cluster := print $prefix (include "synod.clusterSuffix" $component) -}}
{{- $scheme := include "synod.scheme" $ -}}
- { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
- { name: POD_UID, valueFrom: { fieldRef: { fieldPath: metadata.uid } } }
- name: INITIAL_CLUSTER
  valueFrom: { configMapKeyRef: { name: {{ $cluster }}-seeds, key: initial-cluster } }
# The recorder adds this key once the cluster exists.
- name: SYNOD_NODE_ALLOW_BOOTSTRAP
  valueFrom: { configMapKeyRef: { name: {{ $cluster }}-seeds, key: allow-bootstrap, optional: true } }
# For `kubectl exec POD -- synodctl`.
- { name: SYNODCTL_ENDPOINTS, value: "{{ $scheme }}://{{ $prefix }}.$(POD_NAMESPACE).svc:2379" }
{{- if $.Values.tls.enabled }}
{{ include "synod.synodctlTls" $ }}
{{- end }}
{{ include "synod.items" $values.extraEnv }}
{{- end -}}

{{- define "synod.nodeMounts" -}}
- { name: data, mountPath: /var/lib/synod }
{{- if (first .).Values.tls.enabled }}
- { name: node-tls, mountPath: /etc/synod/tls, readOnly: true }
- { name: peer-tls, mountPath: /etc/synod/peer-tls, readOnly: true }
{{- end }}
{{ include "synod.items" (last .).extraVolumeMounts }}
{{- end -}}

{{/*
(list $ COMPONENT VALUES). The objects for the root's voters ("node"), its read replicas ("replica")
or the voters of a shard ("shard-NAME").
*/}}
{{- define "synod.members" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $values := last . -}}
{{- $prefix := include "synod.name" $ -}}
{{- $name := printf "%s-%s" $prefix $component -}}
{{- $metadata := include "synod.metadata" (list $ $component (printf "-%s" $component)) -}}
{{- $labels := include "synod.labels" (list $ $component) -}}
apiVersion: v1
kind: Service
metadata:
  {{- $metadata | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  {{- include "synod.ipFamilies" $ }}
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: http-metrics, port: 2381, targetPort: http-metrics }
{{- /* All seven possible voters have a Service, which must last until the member is removed. */}}
{{- range $ordinal := until (ternary (int $values.replicas) 7 (eq $component "replica")) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "synod.metadata" (list $ $component (printf "-%s-%d" $component $ordinal)) | nindent 2 }}
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  {{- include "synod.ipFamilies" $ }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $ordinal }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
{{- end }}
{{- if gt (int $values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  # A pod that is not ready must not block the repair of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- $hash := dict "synod/spec-hash" (include "synod.specHash" .) }}
  {{- include "synod.metadata" (list $ $component (printf "-%s" $component) $hash) | nindent 2 }}
{{ include "synod.statefulSetSpec" . }}
{{- end -}}

{{/* (list $ COMPONENT VALUES). Ties an updater to the StatefulSets of the same values. */}}
{{- define "synod.specHash" -}}
{{- include "synod.statefulSetSpec" . | sha256sum | trunc 16 -}}
{{- end -}}

{{/* (list $ COMPONENT VALUES) */}}
{{- define "synod.statefulSetSpec" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $values := last . -}}
{{- $labels := include "synod.labels" (list $ $component) -}}
{{- $isRestoring := and (eq $component "node") $.Values.restore.source -}}
spec:
  serviceName: {{ include "synod.name" $ }}-{{ $component }}
  replicas: {{ $values.replicas }}
  # An ordered start would wait forever for the first pod, which is not ready without a quorum.
  podManagementPolicy: Parallel
  # The updater replaces the pods. Since Kubernetes 1.37, RollingUpdate replaces all unready pods at
  # once, and so all voters after a moment without a quorum.
  updateStrategy: { type: OnDelete }
  # Stopping a pod does not remove its member, so it must not delete the member's data.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Retain }
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      {{- include "synod.podMetadata" (list $ $component $values) | nindent 6 }}
    spec:
      {{- $pod := deepCopy $values }}
      {{- if $values.onePerMachine }}
      {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $labels)) }}
      {{- $terms := append (dig "affinity" "podAntiAffinity" $required list $pod) $term }}
      {{- $pod = mergeOverwrite $pod (dict "affinity" (dict "podAntiAffinity" (dict $required $terms))) }}
      {{- end }}
      {{- include "synod.podSpec" (list $ $pod) | nindent 6 }}
      {{- if not $values.topologySpreadConstraints }}
      {{- include "synod.topologySpread" (list $ $component) | nindent 6 }}
      {{- end }}
      terminationGracePeriodSeconds: {{ add 30 (ternary $.Values.reconciler.timeoutSeconds 0 $.Values.reconciler.enabled) }}
      {{- if $isRestoring }}
      initContainers:
        {{- include "synod.restoreContainer" . | nindent 8 }}
      {{- end }}
      containers:
        - name: node
          {{- include "synod.container" (list $ $values) | nindent 10 }}
          command: [synod-node]
          args:
            {{- include "synod.nodeArgs" . | nindent 12 }}
          env:
            {{- include "synod.nodeEnv" . | nindent 12 }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: http-metrics, containerPort: 2381 }
          # Only readiness requires a quorum. It paces rolling updates and evictions, and it affects
          # neither restarts nor the reachability of the pod.
          startupProbe:
            httpGet: { path: /livez, port: http-metrics }
            periodSeconds: 1
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /livez, port: http-metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # A CORRUPT alarm would make all pods unready, which voids the disruption budget.
            httpGet: { path: "/readyz?exclude=data_corruption", port: http-metrics }
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 5
            # Lets the balancers reconnect to an updated pod before the next pod stops.
            successThreshold: 6
          volumeMounts:
            {{- include "synod.nodeMounts" . | nindent 12 }}
      {{- $restoreVolumes := and $isRestoring (include "synod.restoreVolumes" $ | trim) }}
      {{- if or $restoreVolumes $.Values.tls.enabled $values.extraVolumes }}
      volumes:
        {{- include "synod.items" $values.extraVolumes | nindent 8 }}
      {{- end }}
      {{- with $restoreVolumes }}
        {{- . | nindent 8 }}
      {{- end }}
      {{- if $.Values.tls.enabled }}
        {{- include "synod.tlsVolume" (list $ "node") | nindent 8 }}
        {{- include "synod.tlsVolume" (list $ "peer") | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- $labels | nindent 10 }}
        annotations:
          {{- include "synod.keep" $ | nindent 10 }}
          # The cluster stores its peer URLs, so this immutable field blocks a change of tls.enabled.
          synod/peer-scheme: {{ include "synod.scheme" $ }}
      spec:
        {{- include "synod.claimSpec" (list $ $values.storage) | nindent 8 }}
{{- end -}}
