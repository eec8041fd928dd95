# A replica of the Inventory service in a pool of its own. Give it the image that you want to try.
apiVersion: apps/v1
kind: Deployment
metadata: { name: inventory-canary, namespace: shop }
spec:
  replicas: 1
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: inventory-canary }
  template:
    metadata:
      labels: { app: inventory-canary }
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
            - { name: SHOP_POOL, value: inventory-canary }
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
