# Denies all ingress that is not listed here. Only Synod nodes may reach the peer port, because any
# process that can connect to that port can participate in consensus.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-default-deny
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-node
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
      ports:
        - { protocol: TCP, port: peer }
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
      ports:
        - { protocol: TCP, port: client }
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports:
        - { protocol: TCP, port: http-metrics }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-balancer
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: grpc }
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports:
        - { protocol: TCP, port: http-admin }
