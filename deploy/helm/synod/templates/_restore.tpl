{{/*
The parts of the first voter's pod that fill an empty volume from a backup. They are not hooks,
because Argo CD repeats and deletes hooks with every sync. Each template takes the root context.
*/}}

{{/* Validates the values, and returns a nonempty string if the first voter restores a backup. */}}
{{- define "synod.isRestoring" -}}
{{- $values := .Values.restore -}}
{{- if and (not $values.fromArchive) (or $values.revision $values.time $values.clusterUuid) -}}
{{- fail "restore.revision, restore.time and restore.clusterUuid require restore.fromArchive" -}}
{{- end -}}
{{- if or (and $values.file $values.fromArchive) (and $values.revision $values.time) -}}
{{- fail "set only one of restore.file and restore.fromArchive, and of restore.revision and restore.time" -}}
{{- end -}}
{{- if or $values.file $values.fromArchive -}}
{{- $claim := printf "data-%s-node-0" (include "synod.name" .) -}}
{{- if and .Release.IsInstall (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim) -}}
{{- fail (printf "cannot restore, because the claim %s exists; delete the claims of all members first" $claim) -}}
{{- end -}}
{{- /* One of several voters must join the others if it loses its volume. */ -}}
{{- if eq (int .Values.nodes.replicas) 1 -}}
true
{{- else if .Release.IsInstall -}}
{{- fail "a restore requires nodes.replicas=1; afterward, remove the restore values and add the other voters" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "synod.restoreContainers" -}}
{{- $values := .Values.restore -}}
{{- $name := include "synod.name" . -}}
{{- $pod := printf "%s-node-0" $name -}}
{{- $url := printf "%s://%s.%s.svc:2380" (include "synod.scheme" .) $pod .Release.Namespace -}}
{{- $file := ternary "/input/export.db" (print "/input/snapshots/" $values.file) $values.fromArchive -}}
{{- if $values.fromArchive }}
- name: export
  {{- include "synod.container" (list $ .Values.nodes) | nindent 2 }}
  command: [synodctl, backup, export]
  args:
    {{- include "synod.archiveArgs" . | nindent 4 }}
    - {{ $file }}
    - --if-empty=/var/lib/synod/data
    {{- if $values.bumpRevision }}
    - --raise-revision
    {{- end }}
    {{- with $values.revision }}
    - --revision={{ int64 . }}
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
  {{- with include "synod.archiveEnv" . }}
  env:
    {{- . | nindent 4 }}
  {{- end }}
  volumeMounts:
    {{- include "synod.archiveMounts" . | nindent 4 }}
    - { name: data, mountPath: /var/lib/synod, readOnly: true }
    - { name: input, mountPath: /input }
    {{- if $values.identitySecret }}
    - { name: identity, mountPath: /etc/synod/identity, readOnly: true }
    {{- end }}
{{- end }}
- name: restore
  {{- include "synod.container" (list $ .Values.nodes) | nindent 2 }}
  command: [synodctl, snapshot, restore]
  args:
    - {{ quote $file }}
    - --data-dir=/var/lib/synod/data
    - --if-empty
    - --name=$(POD_NAME)
    - --initial-cluster={{ $pod }}={{ $url }}
    - --initial-advertise-peer-urls={{ $url }}
    - --initial-cluster-token={{ $name }}
    - --bump-revision={{ int64 $values.bumpRevision }}
    {{- if $values.identitySecret }}
    - --identity=/etc/synod/identity/backup.key
    {{- end }}
  env:
    # Any other pod, as after `kubectl scale`, fails before it writes to its volume.
    - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  volumeMounts:
    - { name: data, mountPath: /var/lib/synod }
    - { name: input, mountPath: /input }
    {{- if $values.identitySecret }}
    - { name: identity, mountPath: /etc/synod/identity, readOnly: true }
    {{- end }}
{{- end -}}

{{- define "synod.restoreVolumes" -}}
{{- $values := .Values.restore -}}
{{- if $values.fromArchive }}
{{ include "synod.archiveVolumes" . }}
# The export is not encrypted, so it gets the same storage class as the members' data.
- name: input
  ephemeral:
    volumeClaimTemplate:
      spec:
        {{- include "synod.claimSpec" (merge (dict "size" $values.scratchSize) .Values.nodes.storage) | nindent 8 }}
{{- else }}
- name: input
  persistentVolumeClaim: { claimName: {{ include "synod.backupClaim" . }} }
{{- end }}
{{- with $values.identitySecret }}
- name: identity
  secret: { secretName: {{ . }}, defaultMode: 288 } # 0440
{{- end }}
{{- end -}}

{{/*
Replaces synod.podSpec in a pod that shares a claim with the restore. Only one machine can mount
that claim.
*/}}
{{- define "synod.podSpecBesideRestore" -}}
{{ include "synod.podSpec" (list $ $.Values.nodes) }}
affinity:
  podAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "synod.labels" (list $ "node") | nindent 12 }}
{{- end -}}
