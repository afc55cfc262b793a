# The values of the chart. docs/deployment/kubernetes.md has the commands.
#
# Each tier of the program also takes `tag`, which replaces image.tag during an upgrade, and `settings`, like the one below.
# Every workload takes `nodeSelector`, `tolerations`, `podLabels` and `podAnnotations`.

image:
  # Required: the repository to which you have pushed the image of deploy/Dockerfile.
  repository: ""
  # Default: the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Further environment variables of all tiers, such as ALLUVIUM_LOG_FORMAT: json. docs/reference/settings.md lists them.
settings: {}

clusterDomain: cluster.local
# The longest time for which the cluster's DNS caches an answer. A new pod has a new address, so rollouts wait this long after each,
# and a new page server waits this long before it starts.
dnsCacheSeconds: 30
# Default: the cluster's default class. It cannot change after the installation, nor can the sizes named `storage`.
storageClass: ""
priorityClassName: ""

placement:
  # required: no two log nodes, and no two computes, share a machine. preferred: they may, for a trial on fewer than three.
  separateMachines: required
  # required: a pod waits rather than unbalance the zones of its tier. Every node then needs the label topology.kubernetes.io/zone.
  spreadOverZones: preferred

store:
  # s3://, gs:// or az://. The other values here need bundledStore.enabled: false.
  url: s3://alluvium/database
  # Empty for the provider's own.
  endpoint: ""
  region: us-east-1
  # Name of a Secret whose key ca.crt has the CA certificate of the endpoint, unless that is a public one.
  authority: ""
  # For each account, the name of a Secret whose key `credentials` has the file of --store-credentials.
  # `alluvium ctl prepare-store --policy TIER` prints its policy. Without a name, the pods' own cloud identity is used.
  credentials: {log: "", pages: "", compute: "", control: ""}
  # For each account, the annotations of its ServiceAccount, which bind it to a cloud identity.
  serviceAccountAnnotations: {log: {}, pages: {}, compute: {}, control: {}}

# One pod of MinIO's maintained fork, with an account for each tier. Its one volume then holds the database: use it for trials.
bundledStore:
  enabled: true
  image: docker.io/pgsty/silo:RELEASE.2026-09-03T13-18-01Z
  storage: 128Gi
  resources: {requests: {cpu: 250m, memory: 1Gi}, limits: {memory: 2Gi}}

# Backups in a second store, which `control` makes and from which page servers repair: docs/recovery/backups.md.
backup:
  to: ""
  continuous: false
  retention: 7d
  # Secrets as in store.credentials, if those accounts cannot reach this store. Page servers only read it.
  credentials: {control: "", pages: ""}

# Certificates are generated. A Secret with the keys tls.crt, tls.key and ca.crt replaces one; pods follow its changes.
tls:
  # For PostgreSQL clients and the console.
  clients:
    secretName: ""
    # Further names and addresses in the generated certificate.
    hosts: []
  # Between the tiers, as servers and as clients. It must name *.RELEASE-nodes.NAMESPACE.svc.CLUSTER_DOMAIN.
  cluster:
    secretName: ""
  # A Secret whose key ca.crt verifies the certificates of clients. With `crl`, its key ca.crl has the revocation lists.
  clientAuthority:
    secretName: ""
    crl: false

encryption:
  # A Secret whose key encryption-key replaces the generated key. Name it before the first installation.
  secretName: ""

# pg_hba.conf of all computes, which follow changes without a restart: docs/deployment/authentication.md.
accessRules: |
  hostssl all all all scram-sha-256

audit:
  # A volume for each compute. The audit log takes up to 640 MiB.
  storage: 1Gi

# Three log nodes.
log:
  storage: 32Gi
  budget: 16GiB
  # A pod that stays within its request is evicted last.
  resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 1Gi}}

pages:
  replicas: 2
  memory: 2GiB
  # Half as much again as `cache` is used while the store is away.
  cache: 40GiB
  storage: 64Gi
  resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}

compactor:
  replicas: 1
  memory: 256MiB
  resources: {requests: {cpu: 250m, memory: 384Mi}, limits: {memory: 512Mi}}

# docs/operations/sizing.md says when to use cache nodes.
cache:
  replicas: 0
  memory: 2GiB
  resources: {requests: {cpu: 250m, memory: 2304Mi}, limits: {memory: 2560Mi}}

# Computes that take the roles they find. Two are the primary and its standby. The others replace a lost one, or serve the
# instances of `alluvium ctl instance`.
compute:
  replicas: 3
  memory: 2GiB
  # Local disk; a pod that exceeds `size` is evicted. The rest is for the disk cache (8 times `memory`), sorts and joins.
  scratch: {size: 48Gi, spills: 12GiB, columns: 8GiB}
  resources: {requests: {cpu: 500m, memory: 2Gi, ephemeral-storage: 48Gi}, limits: {memory: 3Gi}}

# Computes that are always read replicas, so that Kubernetes can scale them. They share the reads with the instance `reads`.
readPool:
  # Ignored with autoscaling.
  replicas: 0
  # A HorizontalPodAutoscaler, which needs the metrics API. The target is a percentage of the requested CPU.
  autoscaling: {enabled: false, minReplicas: 1, maxReplicas: 4, cpuPercent: 70, scaleDownAfterSeconds: 300}
  memory: 2GiB
  scratch: {size: 48Gi, spills: 12GiB, columns: 8GiB}
  resources: {requests: {cpu: "1", memory: 2Gi, ephemeral-storage: 48Gi}, limits: {memory: 3Gi}}

# The admin API and the console.
control:
  resources: {requests: {cpu: 50m, memory: 256Mi}, limits: {memory: 1Gi}}

# The processes to which clients connect: docs/deployment/gateway.md. Replacing one ends its sessions.
gateway:
  replicas: 2
  # The limits of each gateway: its connections, and the memory for the state and the buffers of their sessions.
  maxConnections: 10000
  memory: 256MiB
  # With db.example, the server name trial.db.example selects the branch trial. The generated certificate gets these names.
  domain: ""
  # The Services RELEASE, for writes, and RELEASE-reads. Both have port 5432, and port 4444 for SQL over HTTPS and WebSocket.
  service: {type: ClusterIP, annotations: {}}
  # host:port in the connection strings of branches. Default: the names of those Services.
  writeAddress: ""
  readAddress: ""
  resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}

# The jobs that generate the secrets and prepare the store.
jobs:
  resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}

# The pods accept connections only from each other, and from these peers, which are written as in a NetworkPolicy.
networkPolicy:
  enabled: true
  # To the write and read addresses. Default: the pods of the release's namespace.
  clients: [{podSelector: {}}]
  # To the admin API and the console. `kubectl port-forward` needs no entry.
  operators: []
  # To the admin ports of all tiers and the admin API, for /metrics.
  monitors: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]

# A PodMonitor and a PrometheusRule, which need the Prometheus Operator.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}
  interval: 5s
