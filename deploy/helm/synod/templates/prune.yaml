{{- /*
Removes members from the cluster before Helm stops their pods. The Job needs a running cluster, so an
upgrade runs it only if a StatefulSet shrinks. A rollback always runs it, because Helm uses the hooks
that it rendered for the old revision.
*/ -}}
{{- $clusters := dict "" (dict "node" .Values.nodes "replica" .Values.readReplicas) -}}
{{- range $shard, $values := include "synod.shards" . | fromYaml -}}
{{- $_ := set $clusters $shard (dict (print "shard-" $shard) $values) -}}
{{- end -}}
{{- /* There is one Job for the root, whose $shard is empty, and one for each other shard. */ -}}
{{- range $shard, $components := $clusters -}}
{{- $keep := list -}}
{{- $remove := list -}}
{{- range $component, $values := $components -}}
{{- $name := printf "%s-%s" (include "synod.name" $) $component -}}
{{- range $ordinal := until (int $values.replicas) -}}
{{- $keep = append $keep (printf "%s-%d" $name $ordinal) -}}
{{- end -}}
{{- $current := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name -}}
{{- range $ordinal := untilStep (int $values.replicas) (dig "spec" "replicas" 0 $current | int) 1 -}}
{{- $remove = append $remove (printf "%s-%d" $name $ordinal) -}}
{{- end -}}
{{- end -}}
{{- $args := list "member" "prune" "--ignore-missing" (printf "--keep=%s" (join "," $keep)) -}}
{{- if $shard }}{{ $args = append $args (print "--shard=" $shard) }}{{ end -}}
{{- $timeout := $.Values.jobs.pruneTimeoutSeconds | default 120 | int -}}
{{- $args = append $args (printf "--timeout=%ds" $timeout) -}}
{{- /* A rollback may be meant to repair a lost quorum. */ -}}
{{- if not $remove }}{{ $args = append $args "--allow-no-quorum" }}{{ end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "prune" (print "-prune-" $shard | trimSuffix "-")) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if or $remove $.Values.jobs.alwaysPrune }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  activeDeadlineSeconds: {{ mul 2 $timeout }}
  template:
    {{- include "synod.jobTemplate" (list $ "prune" $args dict) | nindent 4 }}
{{- end }}
