{{/*
(list $ COMPONENT RULES COMMAND FLAG). A Deployment that runs a control loop of synodctl, with an
account that has the permissions in RULES. Its init container runs the loop until the work is done,
which makes `helm --wait` and other tools wait for that. The main container handles later changes.
*/}}
{{- define "synod.controller" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $command := index . 3 -}}
{{- $flag := last . -}}
{{- $name := printf "%s-%s" (include "synod.name" $) $component -}}
{{- $metadata := include "synod.metadata" (list $ $component (print "-" $component)) -}}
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
  {{- range index . 2 }}
  - apiGroups: [{{ quote .group }}]
    resources: [{{ .resource }}]
    resourceNames: {{ sortAlpha .names | toJson }}
    verbs: [{{ .verbs }}]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $.Release.Namespace }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  # A rollback must not find its old pod still ready.
  strategy: { type: Recreate }
  # Means no deadline. The duration of the work depends on the number and size of the members.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels:
      {{- include "synod.labels" (list $ $component) | nindent 6 }}
  template:
    metadata:
      {{- include "synod.podMetadata" (list $ $component $.Values.jobs) | nindent 6 }}
    spec:
      {{- include "synod.podSpec" (list $ (set (deepCopy $.Values.jobs) "serviceAccountName" $name)) | nindent 6 }}
      terminationGracePeriodSeconds: 1
      {{- range $field, $container := dict "initContainers" "once" "containers" "keep" }}
      {{ $field }}:
        - name: {{ $container }}
          {{- include "synod.container" (list $ $.Values.jobs) | nindent 10 }}
          command: [synodctl, {{ $command }}]
          args:
            - --namespace={{ $.Release.Namespace }}
            - {{ $flag }}
            - --once={{ eq $container "once" }}
          volumeMounts:
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      {{- end }}
      volumes:
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
{{- end -}}
