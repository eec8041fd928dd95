# The balancers are stateless. If a pod terminates, its clients reconnect to another pod.
apiVersion: v1
kind: Service
metadata:
  name: synod
  labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
spec:
  selector: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
  ports:
    - { name: grpc, port: 2379, targetPort: grpc }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod-balancer
  labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
spec:
  minAvailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: synod-balancer
  labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
spec:
  replicas: 2
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
  template:
    metadata:
      labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: balancer }
    spec:
      automountServiceAccountToken: false
      # Service links would inject SYNOD_BALANCER_* environment variables, which the balancer would
      # parse as settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: synod
                    app.kubernetes.io/component: balancer
      containers:
        - name: balancer
          image: synod
          command: [synod-balancer]
          args:
            - --listen=0.0.0.0:2379
            - --backends=dns:///synod-node.$(POD_NAMESPACE).svc:2379
            - --policy=performance
            - --admin-listen=0.0.0.0:2381
            # Listen only on loopback, so that changing the policy requires kubectl exec or kubectl
            # port-forward.
            - --admin-grpc-listen=127.0.0.1:2382
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          ports:
            - { name: grpc, containerPort: 2379 }
            - { name: http-admin, containerPort: 2381 }
          # The Service still routes connections to a terminating pod for a short time. Delay the
          # shutdown, because a draining balancer does not accept connections.
          lifecycle:
            preStop: { exec: { command: [sleep, "5"] } }
          startupProbe:
            httpGet: { path: /healthz, port: http-admin }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: http-admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http-admin }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: { cpu: 500m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
