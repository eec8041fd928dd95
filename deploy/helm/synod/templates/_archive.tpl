{{/*
The parts of a pod that accesses backups, as backupAgent says. Each template takes the root
context, and all but the first return the items of a list.
*/}}

{{- define "synod.archiveClaim" -}}
{{- .Values.backupAgent.existingClaim | default (printf "%s-archive" (include "synod.name" .)) -}}
{{- end -}}

{{- define "synod.s3Args" -}}
{{- $s3 := .Values.backupAgent.s3 -}}
{{- with $s3.endpoint }}
- {{ print "--s3-endpoint=" . | quote }}
{{- end }}
{{- with $s3.region }}
- --s3-region={{ . }}
{{- end }}
{{- with $s3.sse }}
- --s3-sse={{ . }}
{{- end }}
{{- with $s3.sseKmsKeyId }}
- {{ print "--s3-sse-kms-key-id=" . | quote }}
{{- end }}
{{- if $s3.virtualHost }}
- --s3-virtual-host
{{- end }}
{{- if $s3.caSecret }}
- --s3-cacert=/etc/synod/s3-ca/ca.crt
{{- end }}
{{- end -}}

{{/* The credentials file is read only if the Secret lacks the variables. */}}
{{- define "synod.s3Env" -}}
{{- with .Values.backupAgent.s3.credentialsSecret -}}
- { name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/synod/s3/credentials }
{{- $secret := . }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" "AWS_SESSION_TOKEN" }}
- name: {{ . }}
  valueFrom: { secretKeyRef: { name: {{ quote $secret }}, key: {{ . }}, optional: true } }
{{- end }}
{{- end }}
{{- with .Values.backupAgent.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "synod.s3Mounts" -}}
{{- if .Values.backupAgent.s3.credentialsSecret }}
- { name: s3, mountPath: /etc/synod/s3, readOnly: true }
{{- end }}
{{- if .Values.backupAgent.s3.caSecret }}
- { name: s3-ca, mountPath: /etc/synod/s3-ca, readOnly: true }
{{- end }}
{{- end -}}

{{/* The Secrets are optional, so that a voter with data starts without them. */}}
{{- define "synod.s3Volumes" -}}
{{- with .Values.backupAgent.s3.credentialsSecret }}
- name: s3
  secret: { secretName: {{ quote . }}, defaultMode: 288, optional: true } # 0440
{{- end }}
{{- with .Values.backupAgent.s3.caSecret }}
- name: s3-ca
  secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }], optional: true }
{{- end }}
{{- end -}}
