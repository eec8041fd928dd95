# values.schema.json rejects unknown keys and values that are out of range.

# For the `condition` of a parent chart. This chart ignores it.
enabled: true

# Replace the chart's name, or the whole prefix of the objects' names. Cannot be changed later.
nameOverride: ""
fullnameOverride: ""
# Added to all objects. The labels are also added to the pods.
commonLabels: {}
commonAnnotations: {}

image:
  # global.imageRegistry takes precedence.
  registry: ""
  repository: synod
  # Defaults to the chart's appVersion. Quote a tag such as "2.0" or "0123", which YAML would change.
  tag: ""
  # sha256:..., which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Secrets with registry credentials. imagePullSecrets and global.imagePullSecrets add to them.
  pullSecrets: []
imagePullSecrets: []

# The account of all pods but the recorder and the updater. It needs no Kubernetes permissions. It
# can carry a cloud role for the bucket, with annotations such as
# { eks.amazonaws.com/role-arn: ARN }.
serviceAccount:
  create: false
  # The default is the prefix of the names if `create` is true, and otherwise the default account.
  name: ""
  annotations: {}

# The voting members.
nodes:
  # 1, 3, 5 or 7. Changing the number adds or removes members and restarts no other node.
  replicas: 3
  # Voters are always spread evenly over the schedulable machines. If this is true, a voter stays
  # pending instead of sharing a machine with another voter. Recommended for production.
  onePerMachine: false
  # The --leader-priority of the pods, in the order of their numbers, such as [2, 1, 0]. A pod stays
  # in the zone of its volume. The default is 1.
  leaderPriorities: []
  # Cannot be changed after installation. An empty class name selects the default class.
  storage: { size: 20Gi, className: "" }
  resources:
    requests: { cpu: 250m, memory: 512Mi }
    limits: { memory: 2Gi }
  # Additional flags for synod-node, such as --auto-compaction-retention=1h.
  extraArgs: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # Replaces the default spread over machines and zones.
  topologySpreadConstraints: []
  podLabels: {}
  podAnnotations: {}
  affinity: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

# Non-voting members that serve reads and watches. The keys mean the same as under `nodes`.
readReplicas:
  # At most 16.
  replicas: 0
  storage: { size: 20Gi, className: "" }
  resources:
    requests: { cpu: 250m, memory: 512Mi }
    limits: { memory: 2Gi }
  extraArgs: []
  extraEnv: []
  topologySpreadConstraints: []
  podLabels: {}
  podAnnotations: {}
  affinity: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

# Additional clusters that can take over key ranges (docs/operating/sharding.md), such as
# [{ name: events, storage: { size: 50Gi } }]. At most 15. A name has up to 12 lowercase letters and
# digits. An entry accepts the keys of `nodes` and defaults to their values, except that `replicas`
# defaults to 3. A shard keeps running after its entry is gone, until you delete its objects.
shards: []

balancer:
  # Ignored if autoscaling is enabled.
  replicas: 2
  # The next four values apply without a restart, within about two minutes.
  # performance, round_robin, random, weighted, least_request or ring_hash.
  policy: performance
  # The members' weights under weighted and least_request, such as { synod-node-0: 2 }.
  weights: {}
  # Your own gRPC services (docs/balancer/pools.md). The cluster is the pool "default".
  pools: {}
  routes: []
  # Takes those from the store instead (docs/balancer/shared-settings.md). Run `synodctl lb apply`
  # first, because the pods are not ready without routes.
  storedRoutes: false
  # The TLS files of stored pools, such as { mesh: { backend-trusted-ca-file: /etc/synod/tls/ca.crt } }.
  tlsProfiles: {}
  # The console's read-only data page (docs/balancer/console.md), only for kubectl port-forward.
  # With tls.enabled, it requires authentication, because viewers present no certificate.
  consoleData: false
  # Secrets to mount under /etc/synod/secrets/NAME, such as the TLS files of a pool.
  # Without tls.enabled, a pool with backend-cert-file requires --allowed-clients in extraArgs.
  secrets: []
  # Worker threads per pod. 0 starts one for each core of the machine.
  threads: 2
  # Makes clients reconnect after this time, such as 10m, so that new pods get a share of them.
  maxConnectionAge: ""
  # Overrides serviceAccount, so that the pods that face the clients get no role for the bucket.
  serviceAccountName: ""
  # Requires the resource metrics API (metrics-server).
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 6
    # Relative to the CPU request.
    targetCPUUtilizationPercentage: 80
  # The Service NAME, on port 2379. It reaches the store and all pools.
  service:
    # With networkPolicy, NodePort and LoadBalancer require its clients and one of the next two.
    type: ClusterIP
    # Local keeps the clients' addresses, so that networkPolicy sees them.
    externalTrafficPolicy: ""
    # The CIDRs that a LoadBalancer admits.
    loadBalancerSourceRanges: []
    annotations: {}
  # The Service NAME-services, on port 50051. It reaches only your own services.
  userServices:
    type: ClusterIP
    externalTrafficPolicy: ""
    loadBalancerSourceRanges: []
    annotations: {}
  resources:
    requests: { cpu: 250m, memory: 128Mi }
    limits: { memory: 512Mi }
  # Additional flags for synod-balancer.
  extraArgs: []
  extraEnv: []
  topologySpreadConstraints: []
  podLabels: {}
  podAnnotations: {}
  affinity: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

# Mutual TLS on the client and peer ports. README.md lists the requirements for each certificate.
tls:
  # Cannot be changed after installation.
  enabled: false
  # Secrets with the keys tls.crt, tls.key and ca.crt. The default names are NAME-peer-tls,
  # NAME-node-tls, NAME-balancer-tls and NAME-admin-tls.
  secrets: { peer: "", node: "", balancer: "", admin: "" }
  # The common names that the nodes require in the peer and balancer certificates.
  commonNames: { peer: synod-peer, balancer: synod-balancer }
  # Lets cert-manager create and renew the Secrets.
  certManager:
    enabled: false
    # Issuers for the client and peer certificates, such as { name: my-ca, kind: ClusterIssuer }.
    # The chart creates a private CA for each one that is empty. Use two different CAs.
    clientIssuerRef: {}
    peerIssuerRef: {}
    duration: 2160h
    # Additional names for the balancer's certificate, for clients outside Kubernetes.
    extraDnsNames: []

# Secrets with the keys `username` and `password`, for a cluster that has authentication enabled but
# no TLS. With TLS, the certificates identify the balancers and the Jobs.
auth:
  # A user with the root role, for backups and for changing members and shards.
  adminSecret: ""
  # The balancers need a user to discover members and shards. It needs the role `synod-balancer` to
  # hide failures and moves of ranges from watchers whose tokens have expired.
  balancerSecret: ""

# Scheduled backups to a volume. The volume is kept when the release is uninstalled.
backup:
  enabled: false
  schedule: "0 */6 * * *"
  # Number of backups to keep. The volume must hold one more, each as large as the plain data.
  keep: 8
  # A backup that takes longer fails, so that it cannot block the following ones.
  timeoutSeconds: 1800
  # An existing PersistentVolumeClaim. If empty, the chart creates one from `storage`.
  existingClaim: ""
  storage: { size: 100Gi, className: "" }
  # Public keys from `synodctl backup keygen`. They encrypt these backups and those of backupAgent.
  recipients: []

# Continuous backup of all shards to an archive in a bucket or on a volume.
backupAgent:
  enabled: false
  # How far back a restore can go, such as 30d. The default is that of the archive, initially 7d.
  retention: ""
  # Required to change the retention or backup.recipients of an existing archive.
  changePolicy: false
  # Time between full copies of the data.
  baseInterval: 24h
  s3:
    # s3://BUCKET/PREFIX. If empty, the archive is on a volume.
    url: ""
    # The defaults are Amazon S3 and us-east-1.
    endpoint: ""
    region: ""
    # Puts the bucket into the host name of `endpoint` instead of its path.
    virtualHost: false
    # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or with the key
    # `credentials` in the format of ~/.aws/credentials. The latter can change without a restart.
    # If empty, the role of serviceAccount or of the machine is used.
    credentialsSecret: ""
    # A Secret with the key ca.crt, for a server with a private CA.
    caSecret: ""
    # Server-side encryption: AES256, aws:kms or aws:kms:dsse, and optionally a KMS key.
    sse: ""
    sseKmsKeyId: ""
  # As under `backup`, if there is no bucket. The volume is kept when the release is uninstalled.
  existingClaim: ""
  storage: { size: 100Gi, className: "" }
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }
  # Additional flags for `synodctl backup run`.
  extraArgs: []
  # Additional variables for accessing the archive, such as [{ name: HTTPS_PROXY, value: URL }].
  extraEnv: []
  podLabels: {}
  podAnnotations: {}
  affinity: {}
  priorityClassName: ""
  nodeSelector: {}
  # Replaces the agent soon after its machine fails. Kubernetes' default is five minutes.
  tolerations:
    - { key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
    - { key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }

# Creates the cluster from a backup if no voter has data. An archive can stay set as the source.
# Remove values that select one fixed state, or a later loss of all volumes returns to it.
restore:
  # An archive or a snapshot in a bucket, which is accessed as backupAgent.s3 says. Or, on the
  # volumes above, /var/backups/synod/archive or /var/backups/synod/snapshots/FILE.
  source: ""
  # The archived revision, or a time such as "2026-03-01T14:05:00Z". The default is the newest state.
  revision: 0
  time: ""
  # Required if the archive holds unrelated clusters.
  clusterUuid: ""
  # For an encrypted file or archive, a Secret with the key file under the key backup.key.
  identitySecret: ""
  # By default, the revision continues above those of all earlier clusters. A number is added to the
  # highest revision in the source instead. 0 keeps the restored revision.
  bumpRevision: null

# Removes the members that the values no longer list, and adds the shards.
reconciler:
  enabled: true
  # Time for one attempt of a step. Removing a voter takes about 4 s per gigabyte. A stopping voter
  # waits this long if the quorum needs it. Changing the value restarts the nodes.
  timeoutSeconds: 120

# Records that the cluster exists, so that pods that have all lost their volumes wait for a restore
# instead of starting an empty cluster. Its Role covers only the release's StatefulSets and seeds.
recorder:
  enabled: true

# Replaces the members' pods after a change, each only while all others are ready. Its Role covers
# only the release's StatefulSets and their pods. Without it, a change applies to a pod when you
# delete that pod, and `helm --wait` does not wait for the members.
updater:
  enabled: true

# The pods of the reconciler, the recorder, the updater and the scheduled backups.
jobs:
  extraEnv: []
  podLabels: {}
  podAnnotations: {}
  affinity: {}
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 512Mi }
  nodeSelector: {}
  tolerations: []

# Objects for the Prometheus Operator and Grafana. Set each `labels` to what your installation
# selects, such as { release: kube-prometheus-stack }. See also networkPolicy.monitoring.
monitoring:
  # The `cluster` label of the metrics and alerts. The default is NAMESPACE/NAME.
  cluster: ""
  # Scrapes the members, the balancers and the backup agent.
  podMonitor:
    enabled: false
    labels: {}
    interval: 15s
    # The `job` label of the members. etcd's alerts and dashboard also select synod-node-etcd.
    nodeJob: synod-node
  # The alerts in deploy/monitoring/alerts.yaml. They expect the labels that the PodMonitor sets.
  rules:
    enabled: false
    labels: {}
    # Additional labels for every alert, such as { team: storage }.
    alertLabels: {}
    # Names of alerts to omit, such as SynodBackupStale.
    disabled: []
    # The URL at which your team reads docs/operating/runbooks.md.
    runbookUrl: ""
  # A ConfigMap for Grafana's dashboard sidecar. The dashboard covers all clusters, so enable it in
  # only one release.
  dashboard:
    enabled: false
    labels: { grafana_dashboard: "1" }
    # The default is the namespace of the release.
    namespace: ""

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may connect to the store. An empty list allows the namespace of the
  # release, and the namespaces with the label NAME.NAMESPACE/client=true.
  clients: []
  # Likewise for the Service NAME-services, with the label NAME.NAMESPACE/service-client=true. If
  # only `clients` is set, it applies here too.
  serviceClients: []
  # NetworkPolicy peers that may read metrics. An empty list allows none.
  monitoring:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: monitoring }

# IP families of all Services, such as [IPv6]. The defaults work on IPv4, IPv6 and dual-stack
# clusters, because the pods listen on both families and address each other by name.
ipFamilies: []
ipFamilyPolicy: ""

# Set the IDs to null on platforms that assign them, such as OpenShift.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
