# docs/operating/install-with-helm.md has the procedures. No value or Secret holds a key of a node.

image:
  repository: registry.example/proofline
  # Default: the chart's version.
  tag: ""
  # Names of Secrets.
  pullSecrets: []

# Part of the nodes' addresses, like the namespace and the release's name. None of them can change later.
clusterDomain: cluster.local

# For all volumes. Choose encrypted block storage with the reclaim policy Retain. Default: the cluster's.
storageClass: ""

# A ConfigMap whose `ca.crt` replaces the public root certificates, for buckets, identity providers and receivers.
caConfigMap: ""

# A new trust policy for the relays, the console and the backup. Each installs it when this value changes.
trustPolicy: ""

# Lets new node pods read the backup. Nothing is restored until a registrar admits a node for that.
restore: false
# With `restore`, replays only the last log. The nodes serve the others from nodes.sharedLogsClaim.
restoreLastLog: false

nodes:
  # A new pod only asks to join. Remove a node from the ledger before you lower this.
  replicas: 3
  # Top-level keys of every node's configuration, in TOML. Write tables inline.
  settings: ""
  # Keys of the table [outlets], except `keys`.
  outlets: ""
  # A Secret with the keys and tokens of outlets.
  outletSecret: ""
  # More files in /etc/proofline, by name.
  files: {}
  # Names of pods that do not start their node when they are next created.
  stopped: []
  # An existing ReadWriteMany claim, as the shared directory for ended logs.
  sharedLogsClaim: ""
  # More names for the certificates of nodes that join, such as that of the Service below.
  hosts: []
  # The Service RELEASE-clients, for clients outside the cluster.
  service:
    enabled: false
    type: LoadBalancer
    annotations: {}
  # To raise any `storage` later, follow "Grow a volume" in the manual.
  storage: 100Gi
  # No CPU limit: a throttled leader sends its heartbeats late.
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { memory: 2Gi }
  # Every component takes these three, in the form of a pod's specification.
  env: []
  nodeSelector: {}
  tolerations: []
  # Every component takes this too. It is merged into the pod template, as `kubectl patch` would.
  podTemplate: {}

relays:
  enabled: false
  replicas: 2
  tenant: ""
  # The names by which callers reach them. The Service's own name is added.
  hosts: []
  # A Secret of the type kubernetes.io/tls, for those names.
  tlsSecret: relay-tls
  # A Secret with the tenant's `digest.key` and `pseudonym.key`, and any tokens. A pod copies it to /run/proofline when it starts.
  secret: relay-keys
  # Parts of relay.toml: top-level keys, keys of [[tenant]], and the [[caller]] and other tables.
  settings: ""
  tenantSettings: ""
  callers: ""
  # Kubernetes asks the relays before each write of an agent: docs/guides/shell-tokens.md.
  admissionWebhook:
    enabled: false
    # A random secret, by which the relays know the API server.
    token: ""
    # The root of `tlsSecret`, in PEM. Its certificate must also name RELEASE-relay.NAMESPACE.svc.
    caBundle: ""
    # Begins the name of each user that an access token names.
    userPrefix: "agent:"
    annotations: {}
  # More files in /etc/proofline, by name.
  files: {}
  service:
    type: ClusterIP
    annotations: {}
  storage: 4Gi
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
  env: []
  nodeSelector: {}
  tolerations: []
  podTemplate: {}

console:
  enabled: false
  # A Secret of the type kubernetes.io/tls.
  tlsSecret: console-tls
  # A Secret that is mounted at /etc/proofline-secrets. A `TENANT.pseudonym.key` in it is installed for that tenant.
  secret: console
  # console.toml, without `listen` and [tls].
  settings: ""
  # More files in /etc/proofline, by name.
  files: {}
  service:
    type: ClusterIP
    annotations: {}
  storage: 8Gi
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
  env: []
  nodeSelector: {}
  tolerations: []
  podTemplate: {}

backup:
  enabled: true
  # s3://BUCKET/PREFIX, with its options.
  address: ""
  schedule: "17 * * * *"
  # A job is stopped after this time, retries included.
  deadlineSeconds: 21600
  # A Secret of environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""
  # An existing account that has a role, for an address with credentials=platform.
  serviceAccount: ""
  # MiB of old objects that each run reads again.
  rereadMiB: 16
  # An existing claim for the keys of payloads, such as prompts. A restore mounts it on all node pods, so it must be ReadWriteMany.
  payloadKeysClaim: ""
  # In place of that claim: back up only the entries. A restore then has no payloads.
  withoutPayloads: false
  # Another bucket for the payloads, if the first is versioned or locked.
  payloadsAddress: ""
  storage: 1Gi
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
  env: []
  nodeSelector: {}
  tolerations: []
  podTemplate: {}

monitoring:
  # Needs the Prometheus Operator.
  enabled: false
  # The network policy lets this namespace read the nodes' metrics, also without `enabled`.
  namespace: monitoring
  # The root of the nodes' certificates for clients, in PEM.
  clientsRoot: ""
  # The label `cluster` of metrics and alerts. Default: the release's namespace and name.
  cluster: ""
  # The alerts cover all clusters, so one release for each Prometheus should have them.
  alerts: true
  # Labels by which your Prometheus selects monitors and rules.
  labels: {}
