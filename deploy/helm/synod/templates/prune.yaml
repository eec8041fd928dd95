{{- /*
Removes members from the cluster before Helm stops their pods. The Job needs a running cluster, so an
upgrade runs it only if a StatefulSet shrinks or a claim expires. A rollback always runs it, because
Helm uses the hooks that it rendered for the old revision.
*/ -}}
{{- $keep := list -}}
{{- $remove := list -}}
{{- range $component, $values := dict "node" .Values.nodes "replica" .Values.readReplicas -}}
{{- $name := printf "%s-%s" (include "synod.name" $) $component -}}
{{- range $ordinal := until (int $values.replicas) -}}
{{- $keep = append $keep (printf "%s-%d" $name $ordinal) -}}
{{- end -}}
{{- $current := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name -}}
{{- range $ordinal := untilStep (int $values.replicas) (dig "spec" "replicas" 0 $current | int) 1 -}}
{{- $remove = append $remove (printf "%s-%d" $name $ordinal) -}}
{{- end -}}
{{- end -}}
{{- /*
$unused maps the UID of each claim without a pod to the time since which it has had none. A record
from before a rollback or a failed upgrade is ignored, because a pod may have used the claim since.
Claims expire only while all voters are ready.
*/ -}}
{{- $prefix := include "synod.name" . -}}
{{- $recordName := printf "%s-unused-claims" $prefix -}}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace $recordName | dig "data" dict -}}
{{- if ne (get $record "revision" | int64) (sub .Release.Revision 1) }}{{ $record = dict }}{{ end -}}
{{- $votersName := printf "%s-node" $prefix -}}
{{- $voters := lookup "apps/v1" "StatefulSet" .Release.Namespace $votersName -}}
{{- $ready := dig "status" "readyReplicas" 0 $voters | int64 -}}
{{- $isReady := ge $ready (dig "spec" "replicas" 0 $voters | max 1) -}}
{{- $now := now | unixEpoch -}}
{{- $cutoff := sub $now (dig "claimRetentionHours" 168 .Values.jobs | mul 3600) -}}
{{- $unused := dict -}}
{{- $expired := list -}}
{{- range lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" | dig "items" list -}}
{{- $pod := trimPrefix "data-" .metadata.name -}}
{{- $isOurs := regexMatch (printf "^data-%s-(node|replica)-[0-9]+$" $prefix) .metadata.name -}}
{{- if and $isOurs (not (has $pod $keep)) -}}
{{- $since := ternary "" (get $record .metadata.uid) (has $pod $remove) -}}
{{- if and $since $isReady (le (int64 $since) $cutoff) -}}
{{- $expired = append $expired .metadata.name -}}
{{- else -}}
{{- $_ := set $unused .metadata.uid ($since | default $now) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $args := list "member" "prune" "--ignore-missing" (printf "--keep=%s" (join "," $keep)) -}}
{{- $timeout := .Values.jobs.pruneTimeoutSeconds | default 120 | int -}}
{{- $args = append $args (printf "--timeout=%ds" $timeout) -}}
{{- /* A rollback may be meant to repair a lost quorum. Deleting claims requires a current list. */ -}}
{{- if not (or $remove $expired) }}{{ $args = append $args "--allow-no-quorum" }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "prune" "-prune") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if or $remove $expired .Values.jobs.alwaysPrune }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  activeDeadlineSeconds: {{ mul 2 $timeout }}
  template:
    {{- include "synod.jobTemplate" (list $ "prune" $args dict) | nindent 4 }}
{{- if $unused }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "synod.metadata" (list $ "prune" "-unused-claims") | nindent 2 }}
  annotations:
    helm.sh/hook: post-upgrade
data:
  revision: {{ quote .Release.Revision }}
  {{- toYaml $unused | nindent 2 }}
{{- end }}
{{- range $expired }}
---
# Deletes a claim that has expired. Helm deletes an object with a hook's name before it creates
# the hook, and deletes this placeholder afterward. The hook runs only after the Job succeeds.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  {{- include "synod.claimSpec" (dict "size" "1Mi" "className" "synod-placeholder") | nindent 2 }}
{{- end }}
