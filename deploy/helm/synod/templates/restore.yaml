{{- /* Fills the volume of the first voter before its StatefulSet exists. */ -}}
{{- $values := .Values.restore -}}
{{- if and (not $values.fromArchive) (or $values.revision $values.time $values.clusterUuid) -}}
{{- fail "restore.revision, restore.time and restore.clusterUuid require restore.fromArchive" -}}
{{- end -}}
{{- if or (and $values.file $values.fromArchive) (and $values.revision $values.time) -}}
{{- fail "set only one of restore.file and restore.fromArchive, and of restore.revision and restore.time" -}}
{{- end -}}
{{- if and (or $values.file $values.fromArchive) .Release.IsInstall -}}
{{- $name := include "synod.name" . -}}
{{- $pod := printf "%s-node-0" $name -}}
{{- $claim := printf "data-%s" $pod -}}
{{- if ne (int .Values.nodes.replicas) 1 -}}
{{- fail "a restore requires nodes.replicas=1; add the other voters afterward" -}}
{{- end -}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim -}}
{{- fail (printf "cannot restore, because the claim %s exists; delete the claims of all members first" $claim) -}}
{{- end -}}
{{- $url := printf "%s://%s.%s.svc:2380" (include "synod.scheme" .) $pod .Release.Namespace -}}
{{- $file := ternary "/input/export.db" (print "/input/snapshots/" $values.file) $values.fromArchive -}}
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
    metadata:
      labels:
        {{- include "synod.labels" (list $ "restore") | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- /* The pod binds the first voter's volume, so it must run where a voter can. */}}
      {{- include "synod.podSpec" (list $ .Values.nodes) | nindent 6 }}
      {{- if $values.fromArchive }}
      initContainers:
        - name: export
          {{- include "synod.container" (list $ .Values.nodes) | nindent 10 }}
          command: [synodctl, backup, export]
          args:
            {{- include "synod.archiveArgs" . | nindent 12 }}
            - {{ $file }}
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
            {{- . | nindent 12 }}
          {{- end }}
          volumeMounts:
            {{- include "synod.archiveMounts" . | nindent 12 }}
            - { name: input, mountPath: /input }
            {{- if $values.identitySecret }}
            - { name: identity, mountPath: /etc/synod/identity, readOnly: true }
            {{- end }}
      {{- end }}
      containers:
        - name: restore
          {{- include "synod.container" (list $ .Values.nodes) | nindent 10 }}
          command: [synodctl, snapshot, restore]
          args:
            - {{ quote $file }}
            - --data-dir=/var/lib/synod/data
            - --name={{ $pod }}
            - --initial-cluster={{ $pod }}={{ $url }}
            - --initial-advertise-peer-urls={{ $url }}
            - --initial-cluster-token={{ $name }}
            - --bump-revision={{ int64 $values.bumpRevision }}
            {{- if $values.identitySecret }}
            - --identity=/etc/synod/identity/backup.key
            {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/synod }
            - { name: input, mountPath: /input }
            {{- if $values.identitySecret }}
            - { name: identity, mountPath: /etc/synod/identity, readOnly: true }
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: {{ $claim }} }
        {{- if $values.fromArchive }}
        {{- include "synod.archiveVolumes" . | nindent 8 }}
        # The export is not encrypted, so it gets the same storage class as the members' data.
        - name: input
          ephemeral:
            volumeClaimTemplate:
              spec:
                {{- include "synod.claimSpec" (merge (dict "size" $values.scratchSize) .Values.nodes.storage) | nindent 16 }}
        {{- else }}
        - name: input
          persistentVolumeClaim: { claimName: {{ include "synod.backupClaim" . }} }
        {{- end }}
        {{- with $values.identitySecret }}
        - name: identity
          secret: { secretName: {{ . }}, defaultMode: 288 } # 0440
        {{- end }}
{{- end }}
