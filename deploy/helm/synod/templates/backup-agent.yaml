{{- if .Values.backupAgent.enabled -}}
{{- $values := .Values.backupAgent -}}
{{- $labels := include "synod.labels" (list $ "backup-agent") -}}
{{- if and (not $values.s3.url) (or $values.s3.endpoint $values.s3.credentialsSecret) (not (hasPrefix "s3:" .Values.restore.source)) -}}
{{- fail "backupAgent.s3 requires a url, such as s3://BUCKET/PREFIX" -}}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "synod.metadata" (list $ "backup-agent" "-backup-agent") | nindent 2 }}
spec:
  # One agent covers all shards. A second one is harmless, but may be unable to mount the volume.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      {{- include "synod.podMetadata" (list $ "backup-agent" $values) | nindent 6 }}
    spec:
      {{- include "synod.podSpecWithClaim" (list $ $values (include "synod.archiveClaim" .)) | nindent 6 }}
      containers:
        - name: backup-agent
          {{- include "synod.container" (list $ $values) | nindent 10 }}
          command: [synodctl, backup, run]
          args:
            - {{ $values.s3.url | default "/var/backups/synod/archive" | quote }}
            {{- include "synod.s3Args" . | nindent 12 }}
            {{- with $values.retention }}
            - --retention={{ . }}
            {{- end }}
            {{- if $values.changePolicy }}
            - --change-policy
            {{- end }}
            - --base-interval={{ $values.baseInterval }}
            - --listen-metrics=0.0.0.0:2384
            {{- range .Values.backup.recipients }}
            - --recipient={{ . }}
            {{- end }}
            {{- range $values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "synod.adminEnv" . | nindent 12 }}
            {{- include "synod.s3Env" . | nindent 12 }}
          ports:
            - { name: http-backup, containerPort: 2384 }
          livenessProbe:
            httpGet: { path: /livez, port: http-backup }
            timeoutSeconds: 5
            failureThreshold: 12
          # The agent is ready while a recent state can be restored, so `helm --wait` detects a
          # bucket that cannot be written.
          readinessProbe:
            httpGet: { path: /readyz, port: http-backup }
            periodSeconds: 5
            timeoutSeconds: 5
      {{- if or (not $values.s3.url) (include "synod.s3Volumes" .) .Values.tls.enabled $values.extraVolumes }}
          volumeMounts:
            {{- include "synod.s3Mounts" . | nindent 12 }}
            {{- include "synod.items" $values.extraVolumeMounts | nindent 12 }}
            {{- if not $values.s3.url }}
            - { name: archive, mountPath: /var/backups/synod }
            {{- end }}
            {{- if .Values.tls.enabled }}
            - { name: admin-tls, mountPath: /etc/synod/tls, readOnly: true }
            {{- end }}
      volumes:
        {{- include "synod.s3Volumes" . | nindent 8 }}
        {{- include "synod.items" $values.extraVolumes | nindent 8 }}
        {{- if not $values.s3.url }}
        - name: archive
          persistentVolumeClaim: { claimName: {{ include "synod.archiveClaim" . | quote }} }
        {{- end }}
        {{- if .Values.tls.enabled }}
        {{- include "synod.tlsVolume" (list $ "admin") | nindent 8 }}
        {{- end }}
      {{- end }}
{{- if not (or $values.s3.url $values.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "synod.metadata" (list $ "backup-agent" "-archive" (include "synod.keep" . | fromYaml)) | nindent 2 }}
spec:
  {{- include "synod.claimSpec" (list $ $values.storage) | nindent 2 }}
{{- end }}
{{- end }}
