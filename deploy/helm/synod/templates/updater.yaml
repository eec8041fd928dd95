{{- /*
Performs the rolling updates of the members (services/tools/ctl/kubernetes/pod_updater.h). The hashes
in its arguments restart it whenever a StatefulSet changes, so it is ready once the update is done.
It runs the members' image, so it replaces no pod if that image cannot start.

`helm upgrade --reuse-values` can lack the key `updater`.
*/ -}}
{{- if (.Values.updater | default (dict "enabled" true)).enabled -}}
{{- $components := dict "node" .Values.nodes -}}
{{- if .Values.readReplicas.replicas }}{{ $_ := set $components "replica" .Values.readReplicas }}{{ end -}}
{{- range $shard, $values := include "synod.shards" . | fromYaml }}{{ $_ := set $components (print "shard-" $shard) $values }}{{ end -}}
{{- $sets := list -}}
{{- $pods := list -}}
{{- $hashes := list -}}
{{- range $component, $values := $components -}}
{{- $name := printf "%s-%s" (include "synod.name" $) $component -}}
{{- $sets = append $sets $name -}}
{{- $hashes = append $hashes (print $name "=" (include "synod.specHash" (list $ $component $values))) -}}
{{- /* The plain manifests grow with `kubectl scale`, so the Role covers all seven possible voters. */ -}}
{{- range until (ternary (int $values.replicas) 7 (eq $component "replica")) }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end -}}
{{- end -}}
{{- $rules := list
  (dict "group" "apps" "resource" "statefulsets" "names" $sets "verbs" "get")
  (dict "group" "" "resource" "pods" "names" $pods "verbs" "get")
  (dict "group" "" "resource" "pods/eviction" "names" $pods "verbs" "create") -}}
{{ include "synod.controller" (list $ "updater" $rules "__update-pods" (print "--stateful-sets=" (join "," $hashes))) }}
{{- end }}
