{{- /*
Keeps a cluster that has lost all its volumes from starting again as an empty one. Once a cluster
has had a quorum, the recorder adds the key allow-bootstrap to its seeds, where the nodes read it.
The chart must never render that key, so that no upgrade or sync resets it.
*/ -}}
{{- if .Values.recorder.enabled -}}
{{- $prefix := include "synod.name" . -}}
{{- $name := print $prefix "-recorder" -}}
{{- $metadata := include "synod.metadata" (list $ "recorder" "-recorder") -}}
{{- $seeds := dict (print $prefix "-node") (print $prefix "-seeds") -}}
{{- range .Values.shards }}
{{- $shard := print $prefix "-shard-" .name }}
{{- $_ := set $seeds $shard (print $shard "-seeds") }}
{{- end -}}
{{- $clusters := list -}}
{{- range $voters, $configMap := $seeds }}{{ $clusters = append $clusters (print $voters "=" $configMap) }}{{ end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: {{ keys $seeds | sortAlpha | toJson }}
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: {{ values $seeds | sortAlpha | toJson }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "synod.labels" (list $ "recorder") | nindent 6 }}
  template:
    metadata:
      {{- include "synod.podMetadata" (list $ "recorder" .Values.jobs) | nindent 6 }}
    spec:
      {{- include "synod.podSpec" (list $ (set (deepCopy .Values.jobs) "serviceAccountName" $name)) | nindent 6 }}
      terminationGracePeriodSeconds: 1
      {{- /* The init container keeps the pod from being ready until every cluster is recorded. */}}
      {{- range $field, $container := dict "initContainers" "record" "containers" "keep" }}
      {{ $field }}:
        - name: {{ $container }}
          {{- include "synod.container" (list $ $.Values.jobs) | nindent 10 }}
          command: [synodctl, __record-bootstrap]
          args:
            - --namespace={{ $.Release.Namespace }}
            - --clusters={{ join "," $clusters }}
            - --once={{ eq $container "record" }}
          volumeMounts:
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      {{- end }}
      volumes:
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
{{- end }}
