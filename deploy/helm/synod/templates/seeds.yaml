{{- $name := include "synod.name" . -}}
{{- $scheme := include "synod.scheme" . -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-seeds" $name) -}}
{{- if not (contains (printf "=%s://" $scheme) (get .data "initial-cluster")) -}}
{{- fail "tls.enabled cannot be changed, because the cluster stores its peer URLs; restore a backup into a new release instead" -}}
{{- end -}}
{{- end -}}
{{ include "synod.seeds" (list $ "node" .Values.nodes) }}
