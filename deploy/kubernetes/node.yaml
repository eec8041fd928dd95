# The Synod nodes. Each node has a stable DNS name and its own volume. At most one node may be
# disrupted at a time.
apiVersion: v1
kind: Service
metadata:
  name: synod-node
  labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
spec:
  # A headless Service gives each node its own DNS name. Nodes must be able to resolve each other
  # before they are ready, because readiness requires a quorum.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
    - { name: http-metrics, port: 2381, targetPort: http-metrics }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod-node
  labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
spec:
  # Two of the three nodes form a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod-node
  labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
spec:
  serviceName: synod-node
  replicas: 3
  # Start all pods at once. An ordered start would wait forever for the first node, which cannot
  # become ready without a quorum.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
  template:
    metadata:
      labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
    spec:
      automountServiceAccountToken: false
      # With service links enabled, Kubernetes would set SYNOD_NODE_* environment variables, which
      # the node rejects as unknown settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          # Run each Synod node on a separate host, so that a host failure affects only one of them.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
      containers:
        - name: node
          image: synod
          command: [synod-node]
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/synod/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).synod-node.$(POD_NAMESPACE).svc:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD_NAME).synod-node.$(POD_NAMESPACE).svc:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster=synod-node-0=http://synod-node-0.synod-node.$(POD_NAMESPACE).svc:2380,synod-node-1=http://synod-node-1.synod-node.$(POD_NAMESPACE).svc:2380,synod-node-2=http://synod-node-2.synod-node.$(POD_NAMESPACE).svc:2380
            - --initial-cluster-state=new
            - --initial-cluster-token=synod
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: http-metrics, containerPort: 2381 }
          # The liveness probe checks only that the process responds, so that a loss of quorum does
          # not cause restarts. The readiness probe also requires a quorum.
          startupProbe:
            httpGet: { path: /livez, port: http-metrics }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: http-metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http-metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/synod }
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: { app.kubernetes.io/name: synod, app.kubernetes.io/component: node }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
