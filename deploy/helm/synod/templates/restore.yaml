{{- /* Fills the volume of the first voter before its StatefulSet exists. */ -}}
{{- if and .Values.restore.file .Release.IsInstall -}}
{{- $name := include "synod.name" . -}}
{{- $pod := printf "%s-node-0" $name -}}
{{- $claim := printf "data-%s" $pod -}}
{{- if ne (int .Values.nodes.replicas) 1 -}}
{{- fail "restore.file requires nodes.replicas=1; add the other voters afterward" -}}
{{- end -}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim -}}
{{- fail (printf "restore.file is set, but the claim %s exists; delete the claims of all members first" $claim) -}}
{{- end -}}
{{- $url := printf "%s://%s.%s.svc:2380" (include "synod.scheme" .) $pod .Release.Namespace -}}
{{- $args := list "snapshot" "restore" (printf "/var/backups/synod/snapshots/%s" .Values.restore.file)
  "--data-dir=/var/lib/synod/data"
  (printf "--name=%s" $pod)
  (printf "--initial-cluster=%s=%s" $pod $url)
  (printf "--initial-advertise-peer-urls=%s" $url)
  (printf "--initial-cluster-token=%s" $name) -}}
{{- $claims := dict $claim "/var/lib/synod" (include "synod.backupClaim" .) "/var/backups/synod" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "synod.labels" (list $ "node") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    # The default policy would delete an existing claim with this name.
    helm.sh/hook-delete-policy: hook-failed
spec:
  {{- include "synod.claimSpec" .Values.nodes.storage | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "synod.metadata" (list $ "restore" "-restore") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "synod.jobTemplate" (list $ "restore" $args $claims) | nindent 4 }}
{{- end }}
