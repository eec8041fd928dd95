# The replicas need no Service, because they register their own addresses.
apiVersion: apps/v1
kind: Deployment
metadata: { name: orders, namespace: shop }
spec:
  replicas: 3
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: orders }
  template:
    metadata:
      labels: { app: orders }
    spec:
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: orders
          image: shop:1
          command: [shop-orders]
          env:
            - { name: SHOP_HOST, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: SHOP_PORT, value: "50051" }
            - { name: SHOP_POOL, value: orders }
            - { name: SHOP_BALANCER, value: "synod.synod.svc:2379" }
            - { name: SHOP_PASSWORD, valueFrom: { secretKeyRef: { name: shop-orders, key: password } } }
          # A rolling update stops the next old pod only after this one has registered.
          readinessProbe:
            grpc: { port: 50051, service: registered }
            periodSeconds: 2
          resources:
            requests: { cpu: 50m, memory: 32Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: inventory, namespace: shop }
spec:
  replicas: 3
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: inventory }
  template:
    metadata:
      labels: { app: inventory }
    spec:
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: inventory
          image: shop:1
          command: [shop-inventory]
          env:
            - { name: SHOP_HOST, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: SHOP_PORT, value: "50051" }
            - { name: SHOP_POOL, value: inventory }
            - { name: SHOP_BALANCER, value: "synod.synod.svc:2379" }
            - { name: SHOP_PASSWORD, valueFrom: { secretKeyRef: { name: shop-inventory, key: password } } }
          # A rolling update stops the next old pod only after this one has registered.
          readinessProbe:
            grpc: { port: 50051, service: registered }
            periodSeconds: 2
          resources:
            requests: { cpu: 50m, memory: 32Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
