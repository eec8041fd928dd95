{{- /* Each shard is a cluster of its own, with the component shard-NAME. */ -}}
{{- range $shard, $values := include "synod.shards" . | fromYaml }}
---
{{ include "synod.seeds" (list $ (print "shard-" $shard) $values) }}
---
{{ include "synod.members" (list $ (print "shard-" $shard) $values) }}
{{- end }}
