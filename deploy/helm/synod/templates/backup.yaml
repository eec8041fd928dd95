{{- if .Values.backup.enabled -}}
{{- $values := .Values.backup -}}
{{- $claim := include "synod.backupClaim" . -}}
{{- $args := list "snapshot" "save" "--dir=/var/backups/synod/snapshots" (printf "--keep=%d" (int $values.keep)) -}}
{{- range $values.recipients }}{{ $args = append $args (print "--recipient=" .) }}{{ end -}}
{{- $template := include "synod.jobTemplate" (list $ "backup" $args (dict $claim "/var/backups/synod")) -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "synod.metadata" (list $ "backup" "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $values.schedule }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int $values.timeoutSeconds }}
      template:
        {{- $template | nindent 8 }}
{{- if not $values.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "synod.metadata" (list $ "backup" "-backup") | nindent 2 }}
  annotations:
    {{- include "synod.keepClaim" $ | nindent 4 }}
spec:
  {{- include "synod.claimSpec" $values.storage | nindent 2 }}
{{- $phase := lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim | dig "status" "phase" "" }}
{{- if and (ne $phase "Bound") (not .Values.restore.file) }}
---
# Takes the first backup at once. Many storage classes bind a claim only when a pod uses it, so
# `helm --wait` would otherwise wait for the first scheduled backup.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "backup" (printf "-first-backup-%d" .Release.Revision)) | nindent 2 }}
spec:
  activeDeadlineSeconds: {{ int $values.timeoutSeconds }}
  template:
    {{- $template | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
