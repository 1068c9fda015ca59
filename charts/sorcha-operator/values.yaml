# Values of the chart sorcha-operator. Each says what it does, its unit and its default; values.schema.json refuses
# what is not here.

# Image of the operator.
image:
  # Name of the image, with the registry unless it is preloaded on the nodes. Default: sorcha-operator.
  repository: sorcha-operator
  # Tag. Default: empty, the chart's appVersion.
  tag: ""
  # Digest (sha256:...), which overrides the tag. Default: empty, none.
  digest: ""
  # When nodes pull it: Always, IfNotPresent or Never. Default: IfNotPresent.
  pullPolicy: IfNotPresent

# Image of the peers whose manifest names none. A network keeps the one that it was deployed with.
peerImage:
  # Name of the image, with the registry unless it is preloaded on the nodes. Default: sorcha-peer.
  repository: sorcha-peer
  # Tag. Default: empty, the chart's appVersion.
  tag: ""
  # Digest (sha256:...), which overrides the tag. Default: empty, none.
  digest: ""
  # Processor architectures that the image supports, such as [amd64, arm64], or [any]. Peers are scheduled only on such nodes.
  # Default: amd64, for which the images are built.
  architectures: [amd64]

# Secrets with credentials of the operator's registry, as a list of {name: ...}. Default: none.
imagePullSecrets: []

# Replaces the chart's name in the names of objects. Default: empty, sorcha-operator.
nameOverride: ""

# Replaces the whole name of objects. Default: empty, the release's name and the chart's.
fullnameOverride: ""

# Additional labels of every object of the chart. Default: none.
commonLabels: {}

# Additional annotations of every object of the chart. Default: none.
commonAnnotations: {}

# The CustomResourceDefinition of SorchaPeerNetwork.
crds:
  # Whether the chart installs and upgrades it. `helm uninstall` keeps it, and with it every network. Default: true.
  install: true

# Namespaces whose networks this operator runs, at most 64. It then has rights only in these; they must exist.
# Default: all namespaces.
watchNamespaces: []

# Replicas of the operator, 1 to 5. One is the leader, the others are on standby. Default: 1.
replicas: 1

# How long the leader's Lease is valid without renewal, in seconds. After a crash, another replica takes over when it
# ends. Default: 15.
leaseSeconds: 15

# Networks that are reconciled at the same time, 1 to 256. Default: 16.
concurrency: 16

# Limit of requests to the API server per second, without watches, 1 to 10000. Default: 500.
requestsPerSecond: 500

# How often each network is reconciled without a change, in seconds, 10 to 86400. Default: 600.
resyncSeconds: 600

# What the operator logs.
log:
  # error, warn, info, debug, trace, or a filter such as info,kube=debug. Default: info.
  level: info
  # text for people or json for programs. Default: json.
  format: json

# Resources of the operator, as in any container. Default: requests of 50m processor and 64Mi memory, a limit of 256Mi
# memory.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# Additional arguments, as a list. Default: none.
extraArgs: []

# Additional environment variables, as in any container. Default: none.
extraEnv: []

# Additional labels of the operator's pods. Default: none.
podLabels: {}

# Annotations of the operator's pods. Default: none.
podAnnotations: {}

# Security context of the operator's pods. The default fits the restricted Pod Security standard; on OpenShift its ids are left out.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile:
    type: RuntimeDefault

# Security context of the operator's container. The default fits the restricted Pod Security standard.
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# PriorityClass of the operator's pods. Default: empty, none.
priorityClassName: ""

# Labels that a node must carry to run the operator. Default: kubernetes.io/os is linux and kubernetes.io/arch is amd64, which the
# image supports.
nodeSelector:
  kubernetes.io/os: linux
  kubernetes.io/arch: amd64

# Tolerations of the operator's pods. Default: none.
tolerations: []

# Affinity of the operator's pods, as in any pod. Default: none.
affinity: {}

# How replicas of the operator spread, as in any pod; a missing labelSelector is added. Default: over nodes, if
# possible.
topologySpreadConstraints:
- maxSkew: 1
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: ScheduleAnyway

# How long a pod may take to stop, in seconds, 1 to 600. It releases the Lease and completes open calls. Default: 30.
terminationGracePeriodSeconds: 30

# The operator's service account.
serviceAccount:
  # Whether the chart creates it. Default: true.
  create: true
  # Its name. Default: empty, the objects' name; with create false, default.
  name: ""
  # Its annotations. Default: none.
  annotations: {}

# The operator's rights.
rbac:
  # Whether the chart creates roles and bindings. Default: true.
  create: true
  # Whether a ClusterRole allows it to read StorageClasses, which say whether a volume can grow. Without it, the
  # operator tries to grow volumes and reports errors. Default: true.
  storageClasses: true
  # Whether the roles admin, edit and view of a namespace include its networks. Default: true.
  aggregate: true

# The port for metrics and health, 7461.
service:
  # Whether it has a Service. Default: true.
  enabled: true
  # Annotations of the Service. Default: none.
  annotations: {}

# Port 7460, where peers request certificates: those of networks with tls.delivery enrol, and those outside the
# cluster.
enrolment:
  # Whether it is served. Default: true.
  enabled: true
  # Type of its Service: ClusterIP, or NodePort or LoadBalancer for peers outside the cluster. Default: ClusterIP.
  serviceType: ClusterIP
  # Annotations of the Service. Default: none.
  annotations: {}
  # Allowed clients, as peers of a NetworkPolicy. Default: empty, all pods of the cluster, or every address if the
  # Service is not of the type ClusterIP.
  from: []

# The PodDisruptionBudget of the operator.
podDisruptionBudget:
  # Whether there is one. Default: true.
  enabled: true
  # How many replicas may be evicted at the same time, as a number or a percentage. Default: 1.
  maxUnavailable: 1

# The NetworkPolicy of the operator's pods.
networkPolicy:
  # Whether there is one. Default: true.
  enabled: true
  # Clients of port 7461, as peers of a NetworkPolicy. Default: empty, all pods of the cluster.
  metricsFrom: []
  # Addresses of the API server, as networks in CIDR notation. Default: empty, any address.
  apiServerCidrs: []
  # Ports of the API server, as seen behind its Service. Default: those of common distributions.
  apiServerPorts: [443, 6443, 8443, 16443]

# Objects for Prometheus and Grafana. Monitors and alerts are kinds of the Prometheus operator, which must be installed.
monitoring:
  # Whether to create a PodMonitor, by which Prometheus scrapes the operator's pods. Default: false.
  podMonitor: false
  # Whether to create a ServiceMonitor instead, by which Prometheus scrapes the Service. Default: false.
  serviceMonitor: false
  # How often Prometheus scrapes, such as 30s. Default: 30s.
  interval: 30s
  # Labels by which Prometheus selects monitors and alerts. Default: none.
  labels: {}
  # Whether to create a PrometheusRule with alerts for peers, networks and the operator. Default: false.
  alerts: false
  # The address of docs/runbooks.md, to which alerts link. Default: that path.
  runbooks: docs/runbooks.md
  # Whether to create ConfigMaps with the dashboards, for the sidecar of Grafana's chart. Default: false.
  dashboards: false
  # Labels by which that sidecar finds them. Default: grafana_dashboard is 1.
  dashboardLabels:
    grafana_dashboard: "1"

# The network that `helm test` creates, uses and deletes, in the release's namespace or the first of watchNamespaces.
smokeTest:
  # Number of its peers, 2 to 9. Default: 3.
  peers: 3
  # Volume of each peer, as a Quantity. Default: 64Mi.
  storageSize: 64Mi
  # StorageClass of the volumes. Default: empty, the cluster's default class.
  storageClassName: ""
  # Timeout of the whole test, in seconds, 10 to 3600. Default: 240.
  timeoutSeconds: 240
