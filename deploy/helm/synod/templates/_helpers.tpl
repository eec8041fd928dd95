{{/*
Templates that take a list expect the root context as its first element.
*/}}

{{/* The name of the client Service, and the prefix of all other names. */}}
{{- define "synod.name" -}}
{{- $name := ternary .Release.Name (printf "%s-synod" .Release.Name) (contains "synod" .Release.Name) -}}
{{- if gt (len $name) 32 -}}
{{- fail (printf "the name %s is longer than 32 characters; use a shorter release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "synod.scheme" -}}
{{- ternary "https" "http" .Values.tls.enabled -}}
{{- end -}}

{{- define "synod.releaseLabels" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* (list $ COMPONENT). These labels are also selectors, so they must never change. */}}
{{- define "synod.labels" -}}
{{ include "synod.releaseLabels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* (list $ COMPONENT NAME_SUFFIX) */}}
{{- define "synod.metadata" -}}
{{- $ := first . -}}
name: {{ include "synod.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace }}
labels:
  {{- include "synod.labels" (initial .) | nindent 2 }}
{{- end -}}

{{/* (list $ ROLE). The name of the Secret that holds the certificate for ROLE. */}}
{{- define "synod.tlsSecret" -}}
{{- $ := first . -}}
{{- get $.Values.tls.secrets (last .) | default (printf "%s-%s-tls" (include "synod.name" $) (last .)) -}}
{{- end -}}

{{/* (list $ ROLE). A volume with the certificate for ROLE. */}}
{{- define "synod.tlsVolume" -}}
- name: {{ last . }}-tls
  secret: { secretName: {{ include "synod.tlsSecret" . }}, defaultMode: 288 } # 0440
{{- end -}}

{{- define "synod.synodctlTls" -}}
- { name: SYNODCTL_CACERT, value: /etc/synod/tls/ca.crt }
- { name: SYNODCTL_CERT, value: /etc/synod/tls/tls.crt }
- { name: SYNODCTL_KEY, value: /etc/synod/tls/tls.key }
{{- end -}}

{{/* The variables that connect synodctl to the balancers as an administrator. */}}
{{- define "synod.adminEnv" -}}
- name: SYNODCTL_ENDPOINTS
  value: {{ include "synod.scheme" $ }}://{{ include "synod.name" $ }}.{{ $.Release.Namespace }}.svc:2379
- { name: SYNODCTL_DIAL_TIMEOUT, value: 20s }
{{- if $.Values.tls.enabled }}
{{ include "synod.synodctlTls" $ }}
{{- end }}
{{- with $.Values.auth.adminSecret }}
- name: SYNODCTL_USER
  valueFrom: { secretKeyRef: { name: {{ . }}, key: username } }
- name: SYNODCTL_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ . }}, key: password } }
{{- end }}
{{- end -}}

{{- define "synod.backupClaim" -}}
{{- .Values.backup.existingClaim | default (printf "%s-backup" (include "synod.name" .)) -}}
{{- end -}}

{{/*
The annotations of every claim that holds data. They keep Helm, Argo CD and Flux from deleting a
claim that has the release's labels but is no longer among its manifests.
*/}}
{{- define "synod.keepClaim" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end -}}

{{/* The spec of a PersistentVolumeClaim, given a `storage` value. */}}
{{- define "synod.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests: { storage: {{ .size }} }
{{- end -}}

{{- define "synod.ipFamilies" -}}
{{- with .Values.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
{{- end }}
{{- with .Values.ipFamilies }}
  ipFamilies: {{ toJson . }}
{{- end }}
{{- end -}}

{{/* (list $ VALUES). The fields that all pods share. */}}
{{- define "synod.podSpec" -}}
{{- $ := first . -}}
automountServiceAccountToken: false
# Service links would add SYNOD_* variables, which the programs reject as unknown settings.
enableServiceLinks: false
securityContext:
  {{- toYaml $.Values.podSecurityContext | nindent 2 }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick (last .) "priorityClassName" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* (list $ VALUES). The fields that all containers share. */}}
{{- define "synod.container" -}}
{{- $ := first . -}}
image: {{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
resources:
  {{- toYaml (last .).resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{/*
(list $ COMPONENT). Spreads pods evenly over the machines on which they can run, and over zones where
possible. Unlike anti-affinity, this also allows a cluster with a single machine.
*/}}
{{- define "synod.topologySpread" -}}
topologySpreadConstraints:
  {{- range $key, $action := dict "kubernetes.io/hostname" "DoNotSchedule" "topology.kubernetes.io/zone" "ScheduleAnyway" }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: {{ $action }}
    nodeTaintsPolicy: Honor
    {{- if eq (last $) "balancer" }}
    matchLabelKeys: [pod-template-hash]
    {{- end }}
    labelSelector:
      matchLabels:
        {{- include "synod.labels" $ | nindent 8 }}
  {{- end }}
{{- end -}}

{{/*
(list $ COMPONENT ARGS CLAIMS). The template of a pod that runs synodctl as an administrator. CLAIMS
maps the names of PersistentVolumeClaims to mount paths.
*/}}
{{- define "synod.jobTemplate" -}}
{{- $ := first . -}}
{{- $component := index . 1 -}}
{{- $claims := last . -}}
{{- $values := $.Values.jobs -}}
metadata:
  labels:
    {{- include "synod.labels" (list $ $component) | nindent 4 }}
spec:
  restartPolicy: Never
  {{- if and $claims $.Values.restore.file (include "synod.isRestoring" $) }}
  {{- include "synod.podSpecBesideRestore" $ | nindent 2 }}
  {{- else }}
  {{- include "synod.podSpec" (list $ $values) | nindent 2 }}
  {{- end }}
  containers:
    - name: {{ $component }}
      {{- include "synod.container" (list $ $values) | nindent 6 }}
      command: [synodctl]
      args:
        {{- toYaml (index . 2) | nindent 8 }}
      env:
        {{- include "synod.adminEnv" $ | nindent 8 }}
  {{- if or $claims $.Values.tls.enabled }}
      volumeMounts:
        {{- range $claim, $path := $claims }}
        - { name: {{ replace "." "-" $claim }}, mountPath: {{ $path }} }
        {{- end }}
        {{- if $.Values.tls.enabled }}
        - { name: admin-tls, mountPath: /etc/synod/tls, readOnly: true }
        {{- end }}
  volumes:
    {{- range $claim, $_ := $claims }}
    - name: {{ replace "." "-" $claim }}
      persistentVolumeClaim: { claimName: {{ $claim }} }
    {{- end }}
    {{- if $.Values.tls.enabled }}
    {{- include "synod.tlsVolume" (list $ "admin") | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end -}}
