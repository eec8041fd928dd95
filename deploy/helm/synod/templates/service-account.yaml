{{- if .Values.serviceAccount.create -}}
{{- $metadata := include "synod.metadata" (list $ "identity" "" .Values.serviceAccount.annotations) | fromYaml -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- set $metadata "name" (include "synod.serviceAccount" .) | toYaml | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
