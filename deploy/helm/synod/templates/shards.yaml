{{- /*
Each shard is a cluster of its own, with the component shard-NAME. Hooks register a shard after Helm
has created its pods, and unregister it before Helm deletes them.
*/ -}}
{{- $prefix := include "synod.name" . -}}
{{- $timeout := .Values.jobs.shardTimeoutSeconds | default 300 | int -}}
{{- $shards := include "synod.shards" . | fromYaml -}}
{{- range $shard, $values := $shards }}
{{- $component := printf "shard-%s" $shard }}
{{- $urls := list }}
{{- range $ordinal := until (int $values.replicas) }}
{{- $urls = append $urls (printf "%s://%s-%s-%d.%s.svc:2379" (include "synod.scheme" $) $prefix $component $ordinal $.Release.Namespace) }}
{{- end }}
{{- $args := list "shard" "add" $shard (printf "--shard-endpoints=%s" (join "," $urls)) (printf "--timeout=%ds" $timeout) }}
---
{{ include "synod.seeds" (list $ $component $values) }}
---
{{ include "synod.members" (list $ $component $values) }}
---
# Runs after every change, because an earlier attempt may have failed.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "add-shard" (printf "-add-%s" $shard)) | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  activeDeadlineSeconds: {{ mul 2 $timeout }}
  template:
    {{- include "synod.jobTemplate" (list $ "add-shard" $args dict) | nindent 4 }}
{{- end }}

{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace "" | dig "items" list }}
{{- $shard := trimPrefix (printf "%s-shard-" $prefix) .metadata.name }}
{{- $isOurs := eq (dig "labels" "app.kubernetes.io/instance" "" .metadata) $.Release.Name }}
{{- if and $isOurs (ne $shard .metadata.name) (not (hasKey $shards $shard)) }}
{{- $args := list "shard" "remove" $shard "--ignore-missing" }}
---
# Fails while the shard holds keys or history, which stops the upgrade before any pod changes.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "remove-shard" (printf "-remove-%s" $shard)) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ $timeout }}
  template:
    {{- include "synod.jobTemplate" (list $ "remove-shard" $args dict) | nindent 4 }}
{{- end }}
{{- end }}
