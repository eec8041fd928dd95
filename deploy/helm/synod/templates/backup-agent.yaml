{{- if .Values.backupAgent.enabled -}}
{{- $values := .Values.backupAgent -}}
{{- $labels := include "synod.labels" (list $ "backup-agent") -}}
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
      labels:
        {{- $labels | nindent 8 }}
      {{- with $values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- if and (not $values.s3.url) .Values.restore.fromArchive (include "synod.isRestoring" .) }}
      {{- include "synod.podSpecBesideRestore" . | nindent 6 }}
      {{- else }}
      {{- include "synod.podSpec" (list $ $values) | nindent 6 }}
      {{- end }}
      containers:
        - name: backup-agent
          {{- include "synod.container" (list $ $values) | nindent 10 }}
          command: [synodctl, backup, run]
          args:
            {{- include "synod.archiveArgs" . | nindent 12 }}
            - --retention={{ $values.retention }}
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
            {{- include "synod.archiveEnv" . | nindent 12 }}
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
          volumeMounts:
            {{- include "synod.archiveMounts" . | nindent 12 }}
            {{- if .Values.tls.enabled }}
            - { name: admin-tls, mountPath: /etc/synod/tls, readOnly: true }
            {{- end }}
      volumes:
        {{- include "synod.archiveVolumes" . | nindent 8 }}
        {{- if .Values.tls.enabled }}
        {{- include "synod.tlsVolume" (list $ "admin") | nindent 8 }}
        {{- end }}
{{- if not (or $values.s3.url $values.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "synod.metadata" (list $ "backup-agent" "-archive") | nindent 2 }}
  annotations:
    {{- include "synod.keepClaim" $ | nindent 4 }}
spec:
  {{- include "synod.claimSpec" $values.storage | nindent 2 }}
{{- end }}
{{- end }}
