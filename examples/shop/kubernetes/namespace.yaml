apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels:
    # Admits the replicas to the store. Their callers belong in other namespaces.
    synod.synod/client: "true"
    pod-security.kubernetes.io/enforce: restricted
---
# Only the balancers may call the replicas.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: replicas, namespace: shop }
spec:
  podSelector: {}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: synod }
          podSelector:
            matchLabels: { app.kubernetes.io/component: balancer }
      ports:
        - { protocol: TCP, port: 50051 }
