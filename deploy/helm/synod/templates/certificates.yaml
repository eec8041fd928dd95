{{- $values := .Values.tls.certManager -}}
{{- if $values.enabled -}}
{{- if not .Values.tls.enabled -}}
{{- fail "tls.certManager.enabled requires tls.enabled" -}}
{{- end -}}
{{- $name := include "synod.name" . -}}
{{- $issuers := dict "client" $values.clientIssuerRef "peer" $values.peerIssuerRef -}}
{{- if not (and $issuers.client $issuers.peer) }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "synod.metadata" (list $ "tls" "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- end }}
{{- range $ca := list "client" "peer" }}
{{- if not (get $issuers $ca) }}
{{- $_ := set $issuers $ca (dict "name" (printf "%s-%s-ca" $name $ca) "kind" "Issuer") }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "synod.metadata" (list $ "tls" (printf "-%s-ca" $ca)) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-{{ $ca }}-ca
  secretName: {{ $name }}-{{ $ca }}-ca
  duration: 87600h
  # A renewal keeps the key, so that the certificates that the CA has signed stay valid.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-self-signed, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "synod.metadata" (list $ "tls" (printf "-%s-ca" $ca)) | nindent 2 }}
spec:
  ca: { secretName: {{ $name }}-{{ $ca }}-ca }
{{- end }}
{{- end }}
{{- $members := list (printf "*.%s.svc" .Release.Namespace) }}
{{- $balancer := list "localhost" }}
{{- range $service := list $name (print $name "-services") }}
{{- $host := printf "%s.%s" $service $.Release.Namespace }}
{{- $balancer = concat $balancer (list $service $host (print $host ".svc") (print $host ".svc.cluster.local")) }}
{{- end }}
{{- $dnsNames := dict "peer" $members "node" $members "balancer" (concat $balancer $values.extraDnsNames) }}
{{- $commonNames := merge (dict "node" "synod-node" "admin" "root") .Values.tls.commonNames }}
{{- range $role, $commonName := $commonNames }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "synod.metadata" (list $ "tls" (printf "-%s" $role)) | nindent 2 }}
spec:
  secretName: {{ include "synod.tlsSecret" (list $ $role) | quote }}
  commonName: {{ quote $commonName }}
  {{- with get $dnsNames $role }}
  dnsNames: {{ toJson . }}
  usages: [digital signature, server auth, client auth]
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
  duration: {{ $values.duration }}
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  issuerRef: {{ get $issuers (ternary "peer" "client" (eq $role "peer")) | toJson }}
{{- end }}
{{- end }}
