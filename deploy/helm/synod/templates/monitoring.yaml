{{- /* The directory `monitoring` is a link to deploy/monitoring. `helm package` copies its files. */ -}}
{{- $values := .Values.monitoring -}}
{{- $cluster := $values.cluster | default (printf "%s/%s" .Release.Namespace (include "synod.name" .)) -}}
{{- $metadata := include "synod.metadata" (list $ "monitoring" "") | fromYaml -}}

{{- /* (list $ NAME). The contents of a file in the directory `monitoring`. */ -}}
{{- define "synod.monitoringFile" -}}
{{- $path := printf "monitoring/%s" (last .) -}}
{{- (first .).Files.Get $path | required (printf "the chart lacks %s; copy the chart with `helm package`" $path) -}}
{{- end -}}

{{- if $values.podMonitor.enabled }}
{{- if and .Values.networkPolicy.enabled (not .Values.networkPolicy.monitoring) }}
{{- fail "monitoring.podMonitor requires networkPolicy.monitoring to admit Prometheus" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- merge (deepCopy $metadata) (pick $values.podMonitor "labels") | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "synod.releaseLabels" . | nindent 6 }}
  # These ports use plain HTTP even with tls.enabled.
  podMetricsEndpoints:
    {{- $jobs := dict "http-metrics" $values.podMonitor.nodeJob "http-admin" "synod-balancer" }}
    {{- if .Values.backupAgent.enabled }}{{ $_ := set $jobs "http-backup" "synod-backup-agent" }}{{ end }}
    {{- range $port, $job := $jobs }}
    - port: {{ $port }}
      interval: {{ $values.podMonitor.interval }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
        - { action: replace, targetLabel: cluster, replacement: {{ quote $cluster }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
        {{- if $.Values.shards }}
        - action: replace
          targetLabel: shard
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          regex: shard-(.+)
        {{- end }}
    {{- end }}
{{- end }}

{{- if $values.rules.enabled }}
{{- $group := (include "synod.monitoringFile" (list $ "alerts.yaml") | fromYaml).groups | first }}
{{- $rules := list }}
{{- $unknown := $values.rules.disabled }}
{{- range $rule := $group.rules }}
{{- /* Restricts every selector to this release, so that two releases do not duplicate alerts. */}}
{{- $_ := set $rule "expr" (replace "job=~" (printf "cluster=%q, job=~" $cluster) $rule.expr) }}
{{- $_ = merge $rule.labels $values.rules.alertLabels (dict "namespace" $.Release.Namespace) }}
{{- with $values.rules.runbookUrl }}
{{- $_ = set $rule.annotations "runbook_url" (regexReplaceAllLiteral "^[^#]+" $rule.annotations.runbook_url .) }}
{{- end }}
{{- if not (has $rule.alert $values.rules.disabled) }}
{{- $rules = append $rules $rule }}
{{- end }}
{{- $unknown = without $unknown $rule.alert }}
{{- end }}
{{- with $unknown }}
{{- fail (printf "monitoring.rules.disabled lists unknown alerts: %s" (join ", " .)) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- merge (deepCopy $metadata) (pick $values.rules "labels") | toYaml | nindent 2 }}
spec:
  groups:
    - name: {{ $group.name }}
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}

{{- if $values.dashboard.enabled }}
{{- $metadata = include "synod.metadata" (list $ "monitoring" "-dashboard") | fromYaml }}
{{- $_ := set $metadata "namespace" ($values.dashboard.namespace | default .Release.Namespace) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- merge $metadata (pick $values.dashboard "labels") | toYaml | nindent 2 }}
data:
  synod.json: |
    {{- include "synod.monitoringFile" (list $ "dashboard.json") | trim | nindent 4 }}
{{- end }}
