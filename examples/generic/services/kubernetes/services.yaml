# The pods need no Service, because they register their own addresses.
apiVersion: apps/v1
kind: Deployment
metadata: { name: greeter }
spec:
  replicas: 2
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: greeter }
  template:
    metadata:
      labels: { app: greeter }
    spec:
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: greeter
          image: example-services:1
          command: [/program, "synod:2379", greeter, $(POD_IP), "50051"]
          env:
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
          readinessProbe:
            grpc: { port: 50051, service: registered }
            periodSeconds: 1
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: clock }
spec:
  replicas: 2
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: clock }
  template:
    metadata:
      labels: { app: clock }
    spec:
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: clock
          image: example-services:1
          command: [/program, "synod:2379", clock, $(POD_IP), "50051"]
          env:
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
          readinessProbe:
            grpc: { port: 50051, service: registered }
            periodSeconds: 1
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
