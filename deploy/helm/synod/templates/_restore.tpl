{{/*
The init container that fills an empty volume from restore.source. `synodctl restore` and the node
decide whether that is needed, so the value can stay set.
*/}}

{{/* The claim that holds the source. Empty for a bucket, or if there is no source. */}}
{{- define "synod.restoreClaim" -}}
{{- $source := .Values.restore.source -}}
{{- if hasPrefix "/" $source -}}
{{- $isArchive := hasPrefix "/var/backups/synod/archive" $source -}}
{{- if and (gt (int .Values.nodes.replicas) 1) (not (ternary .Values.backupAgent .Values.backup $isArchive).existingClaim) -}}
{{- fail "only one machine can mount the chart's backup volume; restore with nodes.replicas=1, from a bucket, or from an existingClaim that is ReadWriteMany" -}}
{{- end -}}
{{- include (ternary "synod.archiveClaim" "synod.backupClaim" $isArchive) . -}}
{{- end -}}
{{- end -}}

{{/* (list $ COMPONENT VALUES) */}}
{{- define "synod.restoreContainer" -}}
{{- $ := first . -}}
{{- $values := $.Values.restore -}}
- name: restore
  {{- include "synod.container" (list $ (last .)) | nindent 2 }}
  command: [synodctl, restore]
  args:
    - {{ quote $values.source }}
    - --if-empty
    {{- if not (kindIs "invalid" $values.bumpRevision) }}
    - --bump-revision={{ int64 $values.bumpRevision }}
    {{- end }}
    {{- with $values.revision }}
    - --rev={{ int64 . }}
    {{- end }}
    {{- with $values.time }}
    - {{ print "--time=" . | quote }}
    {{- end }}
    {{- with $values.clusterUuid }}
    - --cluster-uuid={{ . }}
    {{- end }}
    {{- if $values.identitySecret }}
    - --identity=/etc/synod/identity/backup.key
    {{- end }}
    {{- include "synod.s3Args" $ | nindent 4 }}
    - --
    {{- include "synod.nodeArgs" . | nindent 4 }}
  env:
    {{- include "synod.nodeEnv" . | nindent 4 }}
    {{- include "synod.s3Env" $ | nindent 4 }}
  volumeMounts:
    {{- include "synod.nodeMounts" . | nindent 4 }}
    {{- include "synod.s3Mounts" $ | nindent 4 }}
    {{- if include "synod.restoreClaim" $ }}
    - { name: backup, mountPath: /var/backups/synod, readOnly: true }
    {{- end }}
    {{- if $values.identitySecret }}
    - { name: identity, mountPath: /etc/synod/identity, readOnly: true }
    {{- end }}
{{- end -}}

{{- define "synod.restoreVolumes" -}}
{{ include "synod.s3Volumes" . }}
{{- with include "synod.restoreClaim" . }}
- name: backup
  persistentVolumeClaim: { claimName: {{ quote . }} }
{{- end }}
{{- with .Values.restore.identitySecret }}
# The secret key needs to be in the cluster only during a restore.
- name: identity
  secret: { secretName: {{ quote . }}, defaultMode: 288, optional: true } # 0440
{{- end }}
{{- end -}}

{{/*
(list $ VALUES CLAIM). Like synod.podSpec, but keeps the pod on the machine of a voter that mounts
the same claim for a restore.
*/}}
{{- define "synod.podSpecWithClaim" -}}
{{- $ := first . -}}
{{- if eq (include "synod.restoreClaim" $) (last .) -}}
{{ include "synod.podSpec" (list $ (omit $.Values.nodes "affinity" "topologySpreadConstraints")) }}
affinity:
  podAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "synod.labels" (list $ "node") | nindent 12 }}
{{- else -}}
{{ include "synod.podSpec" (initial .) }}
{{- end -}}
{{- end -}}
