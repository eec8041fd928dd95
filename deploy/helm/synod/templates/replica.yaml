{{- if .Values.readReplicas.replicas -}}
{{ include "synod.members" (list $ "replica" .Values.readReplicas) }}
{{- end }}
