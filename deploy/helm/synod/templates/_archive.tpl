{{/*
The parts of a pod that accesses the archive of the backup agent. Each template takes the root
context, and all but the first return the items of a list.
*/}}

{{- define "synod.archiveClaim" -}}
{{- .Values.backupAgent.existingClaim | default (printf "%s-archive" (include "synod.name" .)) -}}
{{- end -}}

{{- define "synod.archiveArgs" -}}
{{- $s3 := .Values.backupAgent.s3 -}}
{{- if and (not $s3.url) (or $s3.endpoint $s3.credentialsSecret) -}}
{{- fail "backupAgent.s3 requires a url, such as s3://BUCKET/PREFIX" -}}
{{- end -}}
- {{ $s3.url | default "/var/backups/synod/archive" | quote }}
{{- with $s3.endpoint }}
- {{ print "--s3-endpoint=" . | quote }}
{{- end }}
{{- with $s3.region }}
- --s3-region={{ . }}
{{- end }}
{{- if $s3.virtualHost }}
- --s3-virtual-host
{{- end }}
{{- if $s3.caSecret }}
- --s3-cacert=/etc/synod/s3-ca/ca.crt
{{- end }}
{{- end -}}

{{/* The credentials file is read only if the Secret lacks the variables. */}}
{{- define "synod.archiveEnv" -}}
{{- with .Values.backupAgent.s3.credentialsSecret -}}
- { name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/synod/s3/credentials }
{{- $secret := . }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" "AWS_SESSION_TOKEN" }}
- name: {{ . }}
  valueFrom: { secretKeyRef: { name: {{ $secret }}, key: {{ . }}, optional: true } }
{{- end }}
{{- end }}
{{- with .Values.backupAgent.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "synod.archiveMounts" -}}
{{- if .Values.backupAgent.s3.url -}}
- { name: s3, mountPath: /etc/synod/s3, readOnly: true }
{{- else -}}
- { name: archive, mountPath: /var/backups/synod }
{{- end }}
{{- if .Values.backupAgent.s3.caSecret }}
- { name: s3-ca, mountPath: /etc/synod/s3-ca, readOnly: true }
{{- end }}
{{- end -}}

{{- define "synod.archiveVolumes" -}}
{{- $s3 := .Values.backupAgent.s3 -}}
{{- if $s3.url -}}
- name: s3
  secret:
    secretName: {{ $s3.credentialsSecret | required "backupAgent.s3 requires a credentialsSecret" }}
    defaultMode: 288 # 0440
{{- else -}}
- name: archive
  persistentVolumeClaim: { claimName: {{ include "synod.archiveClaim" . }} }
{{- end }}
{{- with $s3.caSecret }}
- name: s3-ca
  secret: { secretName: {{ . }}, items: [{ key: ca.crt, path: ca.crt }] }
{{- end }}
{{- end -}}
