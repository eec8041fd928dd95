{{- /*
Removes members from the cluster before Helm stops their pods. The Job needs a running cluster, so an
upgrade runs it only if a StatefulSet shrinks or a claim expires. A rollback always runs it, because
Helm uses the hooks that it rendered for the old revision.
*/ -}}
{{- /*
$unused maps the UID of each claim without a pod to the time since which it has had none. A record
from before a rollback or a failed upgrade is ignored, because a pod may have used the claim since.
Claims expire only while all voters are ready.
*/ -}}
{{- $prefix := include "synod.name" . -}}
{{- $recordName := printf "%s-unused-claims" $prefix -}}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace $recordName | dig "data" dict -}}
{{- if ne (get $record "revision" | int64) (sub .Release.Revision 1) }}{{ $record = dict }}{{ end -}}
{{- $now := now | unixEpoch -}}
{{- $cutoff := sub $now (dig "claimRetentionHours" 168 .Values.jobs | mul 3600) -}}
{{- $unused := dict -}}
{{- $allExpired := list -}}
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
{{- $votersName := printf "%s-%s" $prefix (empty $shard | ternary "node" (print "shard-" $shard)) -}}
{{- $voters := lookup "apps/v1" "StatefulSet" $.Release.Namespace $votersName -}}
{{- $ready := dig "status" "readyReplicas" 0 $voters | int64 -}}
{{- $isReady := ge $ready (dig "spec" "replicas" 0 $voters | max 1) -}}
{{- $expired := list -}}
{{- range lookup "v1" "PersistentVolumeClaim" $.Release.Namespace "" | dig "items" list -}}
{{- $pod := trimPrefix "data-" .metadata.name -}}
{{- $isOurs := regexMatch (printf "^data-%s-(%s)-[0-9]+$" $prefix (keys $components | join "|")) .metadata.name -}}
{{- if and $isOurs (not (has $pod $keep)) -}}
{{- $since := ternary "" (get $record .metadata.uid) (has $pod $remove) -}}
{{- if and $since $isReady (le (int64 $since) $cutoff) -}}
{{- $expired = append $expired .metadata.name -}}
{{- else -}}
{{- $_ := set $unused .metadata.uid ($since | default $now) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $allExpired = concat $allExpired $expired -}}
{{- $args := list "member" "prune" "--ignore-missing" (printf "--keep=%s" (join "," $keep)) -}}
{{- if $shard }}{{ $args = append $args (print "--shard=" $shard) }}{{ end -}}
{{- $timeout := $.Values.jobs.pruneTimeoutSeconds | default 120 | int -}}
{{- $args = append $args (printf "--timeout=%ds" $timeout) -}}
{{- /* A rollback may be meant to repair a lost quorum. Deleting claims requires a current list. */ -}}
{{- if not (or $remove $expired) }}{{ $args = append $args "--allow-no-quorum" }}{{ end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "prune" (print "-prune-" $shard | trimSuffix "-")) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if or $remove $expired $.Values.jobs.alwaysPrune }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  activeDeadlineSeconds: {{ mul 2 $timeout }}
  template:
    {{- include "synod.jobTemplate" (list $ "prune" $args dict) | nindent 4 }}
{{- end }}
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
{{- range $allExpired }}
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
