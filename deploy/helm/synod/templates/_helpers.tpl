{{/*
Templates that take a list expect the root context as its first element. A name that fills a whole
field must be quoted, or YAML reads 1234 as a number and no as a boolean.
*/}}

{{/* The name of the client Service, and the prefix of all other names. */}}
{{- define "synod.name" -}}
{{- $chart := .Values.nameOverride | default .Chart.Name -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) -}}
{{- $name = .Values.fullnameOverride | default $name | lower -}}
{{- if gt (len $name) 32 -}}
{{- fail (printf "the name %s is longer than 32 characters; set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The label with which a namespace gets access to the balancers. */}}
{{- define "synod.clientLabel" -}}
{{ include "synod.name" . }}.{{ .Release.Namespace }}/client
{{- end -}}

{{/* The label with which a namespace gets access only to the users' own services. */}}
{{- define "synod.serviceClientLabel" -}}
{{ include "synod.name" . }}.{{ .Release.Namespace }}/service-client
{{- end -}}

{{- define "synod.scheme" -}}
{{- ternary "https" "http" .Values.tls.enabled -}}
{{- end -}}

{{- define "synod.releaseLabels" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default .Chart.Name | quote }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end -}}

{{/* (list $ COMPONENT). These labels are also selectors, so they must never change. */}}
{{- define "synod.labels" -}}
{{ include "synod.releaseLabels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/*
(list $ COMPONENT NAME_SUFFIX [ANNOTATIONS]). No sync deletes the objects of a shard, because only
the cluster knows whether the shard still holds keys.
*/}}
{{- define "synod.metadata" -}}
{{- $ := first . -}}
{{- $annotations := merge dict (index (append . dict) 3) $.Values.commonAnnotations -}}
{{- if hasPrefix "shard-" (index . 1) -}}
{{- $annotations = merge (include "synod.keep" $ | fromYaml) $annotations -}}
{{- end -}}
name: {{ print (include "synod.name" $) (index . 2) | quote }}
namespace: {{ quote $.Release.Namespace }}
labels:
  {{- merge (include "synod.labels" (list $ (index . 1)) | fromYaml) $.Values.commonLabels | toYaml | nindent 2 }}
{{- with $annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* (list $ COMPONENT VALUES) */}}
{{- define "synod.podMetadata" -}}
{{- $ := first . -}}
labels:
  {{- merge (include "synod.labels" (initial .) | fromYaml) ((last .).podLabels | default dict) $.Values.commonLabels | toYaml | nindent 2 }}
{{- with (last .).podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Empty for the namespace's default account. */}}
{{- define "synod.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (ternary (include "synod.name" .) "" .Values.serviceAccount.create) -}}
{{- end -}}

{{/* (LIST). The items of a list of values, each on a new line, or nothing. */}}
{{- define "synod.items" -}}
{{- with . }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* (list $ ROLE). The name of the Secret that holds the certificate for ROLE. */}}
{{- define "synod.tlsSecret" -}}
{{- $ := first . -}}
{{- get $.Values.tls.secrets (last .) | default (printf "%s-%s-tls" (include "synod.name" $) (last .)) -}}
{{- end -}}

{{/* (list $ ROLE). A volume with the certificate for ROLE. */}}
{{- define "synod.tlsVolume" -}}
- name: {{ last . }}-tls
  secret: { secretName: {{ include "synod.tlsSecret" . | quote }}, defaultMode: 288 } # 0440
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
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: username } }
- name: SYNODCTL_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } }
{{- end }}
{{- end -}}

{{- define "synod.backupClaim" -}}
{{- .Values.backup.existingClaim | default (printf "%s-backup" (include "synod.name" .)) -}}
{{- end -}}

{{/*
The annotations of every object that holds data. They keep Helm, Argo CD and Flux from deleting an
object that has the release's labels but is no longer among its manifests.
*/}}
{{- define "synod.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end -}}

{{/* (list $ STORAGE). The spec of a PersistentVolumeClaim. */}}
{{- define "synod.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with (last .).className | default ((first .).Values.global).storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ (last .).size }} }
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
{{- with (last .).serviceAccountName | default (include "synod.serviceAccount" $) }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with concat $.Values.image.pullSecrets $.Values.imagePullSecrets (($.Values.global).imagePullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ quote .name }}{{ else }}{{ quote . }}{{ end }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick (last .) "priorityClassName" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* (list $ VALUES). The fields that all containers share. */}}
{{- define "synod.container" -}}
{{- $ := first . -}}
{{- $image := $.Values.image -}}
{{- /* Helm reads an unquoted tag such as 20270105 as a float, which prints with an exponent. */ -}}
{{- $tag := ternary (int64 $image.tag) $image.tag (kindIs "float64" $image.tag) | default $.Chart.AppVersion -}}
image: "{{ with ($.Values.global).imageRegistry | default $image.registry }}{{ . }}/{{ end -}}
  {{ $image.repository }}:{{ $tag }}{{ with $image.digest }}@{{ . }}{{ end }}"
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

{{/* (list $ NAME ARGS MOUNTS). A container that runs synodctl as an administrator. */}}
{{- define "synod.adminContainer" -}}
{{- $ := first . -}}
- name: {{ index . 1 }}
  {{- include "synod.container" (list $ $.Values.jobs) | nindent 2 }}
  command: [synodctl]
  args:
    {{- toYaml (index . 2) | nindent 4 }}
  env:
    {{- include "synod.adminEnv" $ | nindent 4 }}
    {{- include "synod.items" $.Values.jobs.extraEnv | nindent 4 }}
  {{- $mounts := last . }}
  {{- if $.Values.tls.enabled }}
  {{- $mounts = append $mounts (dict "name" "admin-tls" "mountPath" "/etc/synod/tls" "readOnly" true) }}
  {{- end }}
  {{- with $mounts }}
  volumeMounts: {{ toJson . }}
  {{- end }}
{{- end -}}
