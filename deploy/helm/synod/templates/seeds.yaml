{{- $name := include "synod.name" . -}}
{{- $scheme := include "synod.scheme" . -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-seeds" $name) -}}
{{- if not (contains (printf "=%s://" $scheme) (get .data "initial-cluster")) -}}
{{- fail "tls.enabled cannot be changed, because the cluster stores its peer URLs; restore a backup into a new release instead" -}}
{{- end -}}
{{- end -}}
{{- $members := list -}}
{{- range $ordinal := until (int .Values.nodes.replicas) -}}
{{- $pod := printf "%s-node-%d" $name $ordinal -}}
{{- $members = append $members (printf "%s=%s://%s.%s.svc:2380" $pod $scheme $pod $.Release.Namespace) -}}
{{- end -}}
# Nodes read this list when they start. It is not part of the pod templates, so that changing the
# number of voters does not restart any node.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "synod.metadata" (list $ "node" "-seeds") | nindent 2 }}
data:
  initial-cluster: {{ join "," $members }}
