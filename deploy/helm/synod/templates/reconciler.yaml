{{- /*
Makes the cluster match the values: removes the members that they no longer list, and adds the
shards. Every step can be repeated. The steps are the init containers of a Deployment, which runs
them again whenever they change, under any tool. A hook or a Job would not. Each shard has its own
Deployment, so that one that is down does not delay the others.

The root's last step validates the pools and routes. Running balancers only ignore an invalid file,
so nothing else would make the upgrade fail.
*/ -}}
{{- if .Values.reconciler.enabled -}}
{{- $prefix := include "synod.name" . -}}
{{- $timeout := printf "--timeout=%ds" (int .Values.reconciler.timeoutSeconds) -}}
{{- $clusters := dict "" (dict "node" .Values.nodes "replica" .Values.readReplicas) -}}
{{- range $shard, $values := include "synod.shards" . | fromYaml }}{{ $_ := set $clusters $shard (dict (print "shard-" $shard) $values) }}{{ end -}}
{{- range $shard, $components := $clusters }}
{{- $component := trimSuffix "-" (print "reconciler-" $shard) }}
{{- $check := and (not $shard) (or $.Values.balancer.pools $.Values.balancer.routes $.Values.balancer.tlsProfiles) }}
{{- $keep := list }}
{{- $urls := list }}
{{- range $name, $values := $components }}
{{- range until (int $values.replicas) }}
{{- $keep = append $keep (printf "%s-%s-%d" $prefix $name .) }}
{{- $urls = append $urls (printf "%s://%s.%s.svc:2379" (include "synod.scheme" $) (last $keep) $.Release.Namespace) }}
{{- end }}
{{- end }}
{{- $prune := list "member" "prune" "--ignore-missing" (print "--keep=" (join "," $keep)) $timeout }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "synod.metadata" (list $ $component (print "-" $component)) | nindent 2 }}
spec:
  replicas: 1
  # A pod with the old list of members must stop first.
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "synod.labels" (list $ $component) | nindent 6 }}
  template:
    metadata:
      {{- include "synod.podMetadata" (list $ $component $.Values.jobs) | nindent 6 }}
    spec:
      {{- include "synod.podSpec" (list $ $.Values.jobs) | nindent 6 }}
      terminationGracePeriodSeconds: 1
      initContainers:
        {{- include "synod.adminContainer" (list $ "prune" (ternary $prune (append $prune (print "--shard=" $shard)) (not $shard)) list) | nindent 8 }}
        {{- if $shard }}
        {{- $add := list "shard" "add" $shard (print "--shard-endpoints=" (join "," $urls)) $timeout }}
        {{- include "synod.adminContainer" (list $ "add" $add list) | nindent 8 }}
        {{- end }}
        {{- if $check }}
        - name: check-balancer
          {{- include "synod.container" (list $ $.Values.jobs) | nindent 10 }}
          {{- include "synod.balancerProcess" (list $ true) | nindent 10 }}
        {{- end }}
      containers:
        - name: idle
          {{- include "synod.container" (list $ $.Values.jobs) | nindent 10 }}
          command: [synodctl, __pause]
      {{- if or $.Values.tls.enabled $check }}
      volumes:
        {{- if $.Values.tls.enabled }}
        {{- include "synod.tlsVolume" (list $ "admin") | nindent 8 }}
        {{- end }}
        {{- if $check }}
        {{- include "synod.balancerVolumes" $ | nindent 8 }}
        {{- end }}
      {{- end }}
{{- end }}
{{- end }}
