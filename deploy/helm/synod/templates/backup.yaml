{{- define "synod.backupPod" -}}
{{- $claim := include "synod.backupClaim" . -}}
{{- $args := list "snapshot" "save" "--dir=/var/backups/synod/snapshots" (printf "--keep=%d" (int .Values.backup.keep)) -}}
{{- range .Values.backup.recipients }}{{ $args = append $args (print "--recipient=" .) }}{{ end -}}
metadata:
  {{- include "synod.podMetadata" (list $ "backup" .Values.jobs) | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "synod.podSpecWithClaim" (list $ .Values.jobs $claim) | nindent 2 }}
  containers:
    {{- include "synod.adminContainer" (list $ "backup" $args (list (dict "name" "backup" "mountPath" "/var/backups/synod"))) | nindent 4 }}
  volumes:
    - name: backup
      persistentVolumeClaim: { claimName: {{ quote $claim }} }
    {{- if .Values.tls.enabled }}
    {{- include "synod.tlsVolume" (list $ "admin") | nindent 4 }}
    {{- end }}
{{- end -}}

{{- if .Values.backup.enabled -}}
{{- $values := .Values.backup -}}
{{- $template := include "synod.backupPod" . -}}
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
  {{- include "synod.metadata" (list $ "backup" "-backup" (include "synod.keep" . | fromYaml)) | nindent 2 }}
spec:
  {{- include "synod.claimSpec" (list $ $values.storage) | nindent 2 }}
---
# Takes a backup at once, because many storage classes bind a claim only when a pod uses it. A Job's
# pod cannot change, so its name depends on the pod.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "backup" (print "-backup-" (sha256sum $template | trunc 8))) | nindent 2 }}
spec:
  activeDeadlineSeconds: {{ int $values.timeoutSeconds }}
  template:
    {{- $template | nindent 4 }}
{{- end }}
{{- end }}
