# Generated from deploy/helm/synod by deploy/helm/render-manifests.sh. Do not edit.
---
# Only members may reach the peer port, because any process that the port accepts can participate in
# consensus. Clients must connect through the balancers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "synod-node"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  podSelector: &members
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [node, replica] }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: *members
      ports:
        - { protocol: TCP, port: peer }
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: "synod"
              app.kubernetes.io/instance: "synod"
      ports:
        - { protocol: TCP, port: client }
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - { protocol: TCP, port: http-metrics }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "synod-balancer"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: balancer
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: grpc }
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { synod.synod/client: "true" }
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - { protocol: TCP, port: http-admin }
---
# Callers that only this policy admits cannot reach the store.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "synod-services"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: balancer
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: grpc-services }
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { synod.synod/service-client: "true" }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "synod-balancer"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: balancer
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "synod-node"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  maxUnavailable: 1
  # A pod that is not ready must not block the repair of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: node
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "synod-recorder"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: recorder
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "synod-updater"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: updater
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
automountServiceAccountToken: false
---
# The balancers reload this file, so their pod template must not depend on its contents.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "synod-balancer"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
data:
  balancer.json: |
    {
      "policy": "performance"
    }
---
# Nodes read this list when they start. It is not part of the pod templates, so that changing the
# number of voters does not restart any node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "synod-seeds"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
data:
  initial-cluster: synod-node-0=http://synod-node-0.synod.svc:2380,synod-node-1=http://synod-node-1.synod.svc:2380,synod-node-2=http://synod-node-2.synod.svc:2380
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "synod-recorder"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: recorder
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
rules:
  - apiGroups: ["apps"]
    resources: [statefulsets]
    resourceNames: ["synod-node"]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: ["synod-seeds"]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "synod-updater"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: updater
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
rules:
  - apiGroups: ["apps"]
    resources: [statefulsets]
    resourceNames: ["synod-node"]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: ["synod-node-0","synod-node-1","synod-node-2","synod-node-3","synod-node-4","synod-node-5","synod-node-6"]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: ["synod-node-0","synod-node-1","synod-node-2","synod-node-3","synod-node-4","synod-node-5","synod-node-6"]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "synod-recorder"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: recorder
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-recorder }
subjects:
  - { kind: ServiceAccount, name: synod-recorder, namespace: "synod" }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "synod-updater"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: updater
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-updater }
subjects:
  - { kind: ServiceAccount, name: synod-updater, namespace: "synod" }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "synod"
    app.kubernetes.io/instance: "synod"
    app.kubernetes.io/component: balancer
  ports:
    - { name: grpc, port: 2379, targetPort: grpc }
---
# Reaches the users' own services, but never the store.
apiVersion: v1
kind: Service
metadata:
  name: "synod-services"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "synod"
    app.kubernetes.io/instance: "synod"
    app.kubernetes.io/component: balancer
  ports:
    - { name: grpc, port: 50051, targetPort: grpc-services }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "synod"
    app.kubernetes.io/instance: "synod"
    app.kubernetes.io/component: node
  ports:
    - { name: http-metrics, port: 2381, targetPort: http-metrics }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-0"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-0
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-1"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-1
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-2"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-2
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-3"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-3
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-4"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-4
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-5"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-5
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata:
  name: "synod-node-6"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  # This address outlives the pod, so cached DNS records stay valid. Members must reach each other
  # before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: synod-node-6
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "synod-balancer"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: balancer
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  replicas: 2
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: balancer
  template:
    metadata:
      labels:
        app.kubernetes.io/component: balancer
        app.kubernetes.io/instance: synod
        app.kubernetes.io/name: synod
    spec:
      automountServiceAccountToken: false
      # Service links would add SYNOD_* variables, which the programs reject as unknown settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "synod"
              app.kubernetes.io/instance: "synod"
              app.kubernetes.io/component: balancer
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "synod"
              app.kubernetes.io/instance: "synod"
              app.kubernetes.io/component: balancer
      terminationGracePeriodSeconds: 30
      containers:
        - name: balancer
          image: "synod:2.1.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [synod-balancer]
          args:
            - --listen=0.0.0.0:2379
            - --service-listen=0.0.0.0:50051
            - --backends=synod-node-0.$(POD_NAMESPACE).svc:2379,synod-node-1.$(POD_NAMESPACE).svc:2379,synod-node-2.$(POD_NAMESPACE).svc:2379
            - --advertise-client-urls=http://synod.$(POD_NAMESPACE).svc:2379
            - --config-file=/etc/synod/config/balancer.json
            - --watch-config-file
            - --threads=2
            - --admin-listen=0.0.0.0:2381
            # The admin service is reachable only with kubectl exec or kubectl port-forward.
            - --admin-grpc-listen=127.0.0.1:2382
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          volumeMounts:
            - { name: balancer-config, mountPath: /etc/synod/config, readOnly: true }
          ports:
            - { name: grpc, containerPort: 2379 }
            - { name: grpc-services, containerPort: 50051 }
            - { name: http-admin, containerPort: 2381 }
          # The Service still routes connections to a terminating pod for a short time. Delay the
          # shutdown, because a draining balancer does not accept connections.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          startupProbe:
            httpGet: { path: /healthz, port: http-admin }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: http-admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A balancer is ready while any node responds, with or without a quorum.
          readinessProbe:
            httpGet: { path: /readyz, port: http-admin }
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 5
      volumes:
        - { name: balancer-config, configMap: { name: synod-balancer } }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "synod-recorder"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: recorder
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  replicas: 1
  # A rollback must not find its old pod still ready.
  strategy: { type: Recreate }
  # Means no deadline. The duration of the work depends on the number and size of the members.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: recorder
  template:
    metadata:
      labels:
        app.kubernetes.io/component: recorder
        app.kubernetes.io/instance: synod
        app.kubernetes.io/name: synod
    spec:
      automountServiceAccountToken: false
      # Service links would add SYNOD_* variables, which the programs reject as unknown settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: "synod-recorder"
      terminationGracePeriodSeconds: 1
      containers:
        - name: keep
          image: "synod:2.1.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [synodctl, __record-bootstrap]
          args:
            - --namespace=synod
            - --clusters=synod-node=synod-seeds
            - --once=false
          volumeMounts:
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      initContainers:
        - name: once
          image: "synod:2.1.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [synodctl, __record-bootstrap]
          args:
            - --namespace=synod
            - --clusters=synod-node=synod-seeds
            - --once=true
          volumeMounts:
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      volumes:
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "synod-updater"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: updater
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
spec:
  replicas: 1
  # A rollback must not find its old pod still ready.
  strategy: { type: Recreate }
  # Means no deadline. The duration of the work depends on the number and size of the members.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: updater
  template:
    metadata:
      labels:
        app.kubernetes.io/component: updater
        app.kubernetes.io/instance: synod
        app.kubernetes.io/name: synod
    spec:
      automountServiceAccountToken: false
      # Service links would add SYNOD_* variables, which the programs reject as unknown settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: "synod-updater"
      terminationGracePeriodSeconds: 1
      containers:
        - name: keep
          image: "synod:2.1.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [synodctl, __update-pods]
          args:
            - --namespace=synod
            - --stateful-sets=synod-node=610192ca32911fae
            - --once=false
          volumeMounts:
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      initContainers:
        - name: once
          image: "synod:2.1.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [synodctl, __update-pods]
          args:
            - --namespace=synod
            - --stateful-sets=synod-node=610192ca32911fae
            - --once=true
          volumeMounts:
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      volumes:
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "synod-node"
  namespace: "synod"
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: synod
    app.kubernetes.io/name: synod
  annotations:
    synod/spec-hash: 610192ca32911fae
spec:
  serviceName: synod-node
  replicas: 3
  # An ordered start would wait forever for the first pod, which is not ready without a quorum.
  podManagementPolicy: Parallel
  # The updater replaces the pods. Since Kubernetes 1.37, RollingUpdate replaces all unready pods at
  # once, and so all voters after a moment without a quorum.
  updateStrategy: { type: OnDelete }
  # Stopping a pod does not remove its member, so it must not delete the member's data.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Retain }
  selector:
    matchLabels:
      app.kubernetes.io/name: "synod"
      app.kubernetes.io/instance: "synod"
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: synod
        app.kubernetes.io/name: synod
    spec:
      automountServiceAccountToken: false
      # Service links would add SYNOD_* variables, which the programs reject as unknown settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "synod"
              app.kubernetes.io/instance: "synod"
              app.kubernetes.io/component: node
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "synod"
              app.kubernetes.io/instance: "synod"
              app.kubernetes.io/component: node
      terminationGracePeriodSeconds: 30
      containers:
        - name: node
          image: "synod:2.1.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [synod-node]
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/synod/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).$(POD_NAMESPACE).svc:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD_NAME).$(POD_NAMESPACE).svc:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster=$(INITIAL_CLUSTER)
            - --initial-cluster-state=auto
            - --initial-cluster-token=synod
            - --allow-auto-join
            # A removed member stays idle until its pod is replaced, and then joins again.
            - --instance-id=$(POD_UID)
            - --max-learners=16
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: POD_UID, valueFrom: { fieldRef: { fieldPath: metadata.uid } } }
            - name: INITIAL_CLUSTER
              valueFrom: { configMapKeyRef: { name: synod-seeds, key: initial-cluster } }
            # The recorder adds this key once the cluster exists.
            - name: SYNOD_NODE_ALLOW_BOOTSTRAP
              valueFrom: { configMapKeyRef: { name: synod-seeds, key: allow-bootstrap, optional: true } }
            # For `kubectl exec POD -- synodctl`.
            - { name: SYNODCTL_ENDPOINTS, value: "http://synod.$(POD_NAMESPACE).svc:2379" }
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: http-metrics, containerPort: 2381 }
          # Only readiness requires a quorum. It paces rolling updates and evictions, and it affects
          # neither restarts nor the reachability of the pod.
          startupProbe:
            httpGet: { path: /livez, port: http-metrics }
            periodSeconds: 1
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /livez, port: http-metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # A CORRUPT alarm would make all pods unready, which voids the disruption budget.
            httpGet: { path: "/readyz?exclude=data_corruption", port: http-metrics }
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 5
            # Lets the balancers reconnect to an updated pod before the next pod stops.
            successThreshold: 6
          volumeMounts:
            - { name: data, mountPath: /var/lib/synod }
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: "synod"
          app.kubernetes.io/instance: "synod"
          app.kubernetes.io/component: node
        annotations:
          helm.sh/resource-policy: keep
          argocd.argoproj.io/sync-options: Prune=false,Delete=false
          kustomize.toolkit.fluxcd.io/prune: disabled
          # The cluster stores its peer URLs, so this immutable field blocks a change of tls.enabled.
          synod/peer-scheme: http
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
