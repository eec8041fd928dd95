{{- if .Values.networkPolicy.enabled -}}
{{- include "synod.checkExposure" (list $ "service" "clients") -}}
{{- include "synod.checkExposure" (list $ "userServices" "serviceClients") -}}
{{- $labels := include "synod.releaseLabels" . -}}
{{- $values := .Values.networkPolicy -}}
{{- $clusters := dict "node" "node, replica" -}}
{{- range .Values.shards }}{{ $_ := set $clusters (print "shard-" .name) (print "shard-" .name) }}{{ end -}}
{{- range $voters, $components := $clusters -}}
# Only members may reach the peer port, because any process that the port accepts can participate in
# consensus. Clients must connect through the balancers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "synod.metadata" (list $ $voters (print "-" $voters)) | nindent 2 }}
spec:
  podSelector: &members
    matchLabels:
      {{- $labels | nindent 6 }}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [{{ $components }}] }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: *members
      ports:
        - { protocol: TCP, port: peer }
    - from:
        - podSelector:
            matchLabels:
              {{- $labels | nindent 14 }}
      ports:
        - { protocol: TCP, port: client }
    {{- with $values.monitoring }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - { protocol: TCP, port: http-metrics }
    {{- end }}
---
{{ end -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "synod.metadata" (list $ "balancer" "-balancer") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "synod.labels" (list $ "balancer") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: grpc }
      from:
        {{- with $values.clients }}
        - podSelector:
            matchLabels:
              {{- $labels | nindent 14 }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { {{ include "synod.clientLabel" $ }}: "true" }
        {{- end }}
    {{- with $values.monitoring }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - { protocol: TCP, port: http-admin }
    {{- end }}
---
# Callers that only this policy admits cannot reach the store.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "synod.metadata" (list $ "balancer" "-services") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "synod.labels" (list $ "balancer") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: grpc-services }
      from:
        {{- with $values.serviceClients | default $values.clients }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { {{ include "synod.serviceClientLabel" $ }}: "true" }
        {{- end }}
{{- if .Values.backupAgent.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "synod.metadata" (list $ "backup-agent" "-backup-agent") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "synod.labels" (list $ "backup-agent") | nindent 6 }}
  policyTypes: [Ingress]
  {{- with $values.monitoring }}
  ingress:
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - { protocol: TCP, port: http-backup }
  {{- end }}
{{- end }}
{{- end }}
