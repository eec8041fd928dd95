{{/* The settings that a balancer can change while it runs, as JSON. */}}
{{- define "synod.balancerSettings" -}}
{{- $values := .Values.balancer -}}
{{- $settings := dict "policy" $values.policy -}}
{{- range $key, $value := pick $values "pools" "routes" -}}
{{- if $value }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- end -}}
{{- with $values.tlsProfiles }}{{ $_ := set $settings "tls-profiles" . }}{{ end -}}
{{- $members := list -}}
{{- range $component, $count := dict "node" .Values.nodes.replicas "replica" .Values.readReplicas.replicas -}}
{{- range until (int $count) }}{{ $members = append $members (printf "%s-%s-%d" (include "synod.name" $) $component .) }}{{ end -}}
{{- end -}}
{{- $weights := list -}}
{{- range $member, $weight := $values.weights -}}
{{- if not (has $member $members) -}}
{{- fail (printf "balancer.weights lists %s; the members are %s" $member (join ", " $members)) -}}
{{- end -}}
{{- $weights = append $weights (printf "%s=%d" $member (int $weight)) -}}
{{- end -}}
{{- with $weights }}{{ $_ := set $settings "weights" (join "," .) }}{{ end -}}
{{- toJson $settings -}}
{{- end -}}

{{/*
The settings that go into the ConfigMap, as JSON. The others become flags: those that refer to a
variable, which Kubernetes expands only in flags, and all of them if the values name another file.
*/}}
{{- define "synod.balancerFile" -}}
{{- $file := dict -}}
{{- if not (regexMatch "\"(--config-file|SYNOD_BALANCER_CONFIG_FILE)" (pick .Values.balancer "extraArgs" "extraEnv" | toJson)) -}}
{{- range $key, $value := include "synod.balancerSettings" . | fromJson -}}
{{- if not (contains "$(" (toJson $value)) }}{{ $_ := set $file $key $value }}{{ end -}}
{{- end -}}
{{- end -}}
{{- toPrettyJson $file -}}
{{- end -}}

{{/*
(list $ CHECK). The command, the variables and the mounts of a balancer. If CHECK is true, the
command has all settings as flags, and only validates them.
*/}}
{{- define "synod.balancerProcess" -}}
{{- $check := last . -}}
{{- $ := first . -}}
{{- $name := include "synod.name" $ -}}
{{- $values := $.Values.balancer -}}
{{- $file := ternary dict (include "synod.balancerFile" $ | fromJson) $check -}}
{{- /* The balancers discover the other members, and forget them when they are removed. */ -}}
{{- $backends := list -}}
{{- range $ordinal := until (min 3 $.Values.nodes.replicas | int) -}}
{{- $backends = append $backends (printf "%s-node-%d.$(POD_NAMESPACE).svc:2379" $name $ordinal) -}}
{{- end -}}
command: [synod-balancer]
args:
  {{- if $check }}
  - --check-config
  {{- end }}
  - --listen=0.0.0.0:2379
  - --service-listen=0.0.0.0:50051
  - --backends={{ join "," $backends }}
  - --advertise-client-urls={{ include "synod.scheme" $ }}://{{ $name }}.$(POD_NAMESPACE).svc:2379
  {{- if $file }}
  - --config-file=/etc/synod/config/balancer.json
  - --watch-config-file
  {{- end }}
  {{- range $key, $value := include "synod.balancerSettings" $ | fromJson }}
  {{- if not (hasKey $file $key) }}
  - {{ printf "--%s=%s" $key (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
  {{- end }}
  {{- end }}
  {{- if $values.storedRoutes }}
  - --stored-routes
  {{- end }}
  - --threads={{ $values.threads }}
  {{- with $values.maxConnectionAge }}
  - --max-connection-age={{ . }}
  {{- end }}
  - --admin-listen=0.0.0.0:2381
  {{- if $values.consoleData }}
  {{- if and $.Values.tls.enabled (not $.Values.auth.balancerSecret) }}
  {{- fail "balancer.consoleData with tls.enabled requires authentication; enable it and set auth.balancerSecret" }}
  {{- end }}
  - --console-data
  - --console-data-clients=127.0.0.1,::1
  {{- end }}
  # The admin service is reachable only with kubectl exec or kubectl port-forward.
  - --admin-grpc-listen=127.0.0.1:2382
  {{- if $.Values.tls.enabled }}
  - --cert-file=/etc/synod/tls/tls.crt
  - --key-file=/etc/synod/tls/tls.key
  - --trusted-ca-file=/etc/synod/tls/ca.crt
  - --client-cert-auth
  - --backend-cert-file=/etc/synod/tls/tls.crt
  - --backend-key-file=/etc/synod/tls/tls.key
  - --backend-trusted-ca-file=/etc/synod/tls/ca.crt
  {{- end }}
  {{- range $values.extraArgs }}
  - {{ quote . }}
  {{- end }}
env:
  - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
  {{- with $.Values.auth.balancerSecret }}
  - name: BACKEND_USERNAME
    valueFrom: { secretKeyRef: { name: {{ quote . }}, key: username } }
  - name: BACKEND_PASSWORD
    valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } }
  - name: SYNOD_BALANCER_BACKEND_USER
    value: $(BACKEND_USERNAME):$(BACKEND_PASSWORD)
  {{- end }}
  {{- include "synod.items" $values.extraEnv | nindent 2 }}
volumeMounts:
  - { name: balancer-config, mountPath: /etc/synod/config, readOnly: true }
  {{- if $.Values.tls.enabled }}
  - { name: balancer-tls, mountPath: /etc/synod/tls, readOnly: true }
  {{- end }}
  {{- range $i, $secret := $values.secrets }}
  - { name: secret-{{ $i }}, mountPath: /etc/synod/secrets/{{ $secret }}, readOnly: true }
  {{- end }}
{{- end -}}

{{/* The volumes that synod.balancerProcess mounts. */}}
{{- define "synod.balancerVolumes" -}}
- { name: balancer-config, configMap: { name: {{ include "synod.name" . }}-balancer } }
{{- if .Values.tls.enabled }}
{{ include "synod.tlsVolume" (list $ "balancer") }}
{{- end }}
{{- range $i, $secret := .Values.balancer.secrets }}
- { name: secret-{{ $i }}, secret: { secretName: {{ quote $secret }} } }
{{- end }}
{{- end -}}

{{/* (list $ KEY). The fields that decide who reaches the Service with the values balancer.KEY. */}}
{{- define "synod.exposure" -}}
{{- $key := print "balancer." (last .) -}}
{{- $service := get (first .).Values.balancer (last .) -}}
type: {{ $service.type }}
{{- with $service.externalTrafficPolicy }}
{{- if eq $service.type "ClusterIP" }}{{ fail (print $key ".externalTrafficPolicy requires the type NodePort or LoadBalancer") }}{{ end }}
externalTrafficPolicy: {{ . }}
{{- end }}
{{- with $service.loadBalancerSourceRanges }}
{{- if ne $service.type "LoadBalancer" }}{{ fail (print $key ".loadBalancerSourceRanges requires the type LoadBalancer") }}{{ end }}
loadBalancerSourceRanges: {{ toJson . }}
{{- end }}
{{- end -}}

{{/*
(list $ KEY PEERS_KEY). Fails unless networkPolicy.PEERS_KEY can admit the intended clients of the
Service with the values balancer.KEY, and something can keep the others out.
*/}}
{{- define "synod.checkExposure" -}}
{{- $key := print "balancer." (index . 1) -}}
{{- $service := get (first .).Values.balancer (index . 1) -}}
{{- if ne $service.type "ClusterIP" -}}
{{- if not (get (first .).Values.networkPolicy (last .)) -}}
{{- fail (printf "%s.type requires networkPolicy.%s to admit the clients outside Kubernetes, as in [{ ipBlock: { cidr: 192.0.2.0/24 } }]" $key (last .)) -}}
{{- end -}}
{{- if not (or (eq (print $service.externalTrafficPolicy) "Local") $service.loadBalancerSourceRanges) -}}
{{- fail (printf "the type %s replaces the clients' addresses with those of machines, so networkPolicy.%s cannot tell clients apart; set %s.externalTrafficPolicy=Local%s" $service.type (last .) $key (ternary (printf " or %s.loadBalancerSourceRanges" $key) "" (eq $service.type "LoadBalancer"))) -}}
{{- end -}}
{{- end -}}
{{- end -}}
