{{- /*
Keeps a cluster that has lost all its volumes from starting again as an empty one. Once a cluster
has had a quorum, the recorder adds the key allow-bootstrap to its seeds, where the nodes read it.
The chart must never render that key, so that no upgrade or sync resets it.
*/ -}}
{{- if .Values.recorder.enabled -}}
{{- $prefix := include "synod.name" . -}}
{{- $seeds := dict (print $prefix "-node") (print $prefix "-seeds") -}}
{{- range .Values.shards }}
{{- $shard := print $prefix "-shard-" .name }}
{{- $_ := set $seeds $shard (print $shard "-seeds") }}
{{- end -}}
{{- $clusters := list -}}
{{- range $voters, $configMap := $seeds }}{{ $clusters = append $clusters (print $voters "=" $configMap) }}{{ end -}}
{{- $rules := list
  (dict "group" "apps" "resource" "statefulsets" "names" (keys $seeds) "verbs" "get")
  (dict "group" "" "resource" "configmaps" "names" (values $seeds) "verbs" "get, patch") -}}
{{ include "synod.controller" (list $ "recorder" $rules "__record-bootstrap" (print "--clusters=" (join "," $clusters))) }}
{{- end }}
