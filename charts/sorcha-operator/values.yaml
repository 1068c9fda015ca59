# Values of the sorcha-operator chart. Helm rejects unknown values (see values.schema.json).

# The container image of the operator.
image:
  # The name of the operator image. Include the registry, unless the image is preloaded on the nodes. Default:
  # `sorcha-operator`.
  repository: sorcha-operator
  # The tag of the operator image. Default: the chart's `appVersion`.
  tag: ""
  # The digest of the operator image (`sha256:...`). If set, it overrides the tag. Default: none.
  digest: ""
  # The pull policy of the operator image: `Always`, `IfNotPresent` or `Never`. Default: `IfNotPresent`.
  pullPolicy: IfNotPresent

# The peer image for new networks whose manifest does not set `spec.image`. Existing networks keep their image.
peerImage:
  # The name of the peer image. Include the registry, unless the image is preloaded on the nodes. Default:
  # `sorcha-peer`.
  repository: sorcha-peer
  # The tag of the peer image. Default: the chart's `appVersion`.
  tag: ""
  # The digest of the peer image (`sha256:...`). If set, it overrides the tag. Default: none.
  digest: ""
  # The CPU architectures that the peer image supports, such as `[amd64, arm64]`. Peers are scheduled only on matching
  # nodes. Use `[any]` to allow all nodes. Default: `[amd64]`, or `[amd64, arm64]` in a published chart.
  architectures: [amd64]

# The Secrets for pulling the operator image, as a list of `{name: ...}`. Default: none.
imagePullSecrets: []

# Replaces the chart name in the names of the objects that the chart creates. Default: `sorcha-operator`.
nameOverride: ""

# The prefix for the names of the objects that the chart creates. Default: a name made from the release name and the
# chart name.
fullnameOverride: ""

# Additional labels for every object that the chart creates. Default: none.
commonLabels: {}

# Additional annotations for every object that the chart creates. Default: none.
commonAnnotations: {}

# Settings for the CustomResourceDefinitions (CRDs) of SorchaPeerNetwork and SorchaApplication.
crds:
  # Whether the chart installs and upgrades the CRDs. `helm uninstall` leaves the CRDs and all their objects in place.
  # Default: `true`.
  install: true
  # Whether the chart adds admission policies that keep a rollback from replacing the CRD with an older one, which would
  # delete fields from your networks. Requires `crds.install`. Default: `true`.
  protect: true

# The namespaces in which the operator manages networks and SorchaApplication objects. If you list namespaces, the chart
# grants the operator access to those only. You can list up to 64, and they must already exist. Default: all namespaces.
watchNamespaces: []

# The number of operator replicas, from 1 to 5. One replica is the leader, and the others take over if it or its node
# fails. Default: `2`.
replicas: 2

# How long the leader's Lease is valid without renewal, in seconds. If the leader crashes, another replica takes over
# when the Lease expires. Default: `15`.
leaseSeconds: 15

# The maximum number of networks that the operator reconciles at the same time, from 1 to 256. Default: `16`.
concurrency: 16

# The maximum number of requests per second to the Kubernetes API server, from 1 to 10000. Watches do not count.
# Default: `500`.
requestsPerSecond: 500

# How often the operator reconciles a network that has not changed, from 10 to 86400 seconds. Default: `600`.
resyncSeconds: 600

# Settings for the operator's log.
log:
  # The log level: `error`, `warn`, `info`, `debug`, `trace`, or a filter such as `info,kube=debug`. Default: `info`.
  level: info
  # The log format: `text` or `json`. Default: `json`.
  format: json

# The resource requests and limits of the operator's container. Default: requests of 50m CPU and 64Mi memory, and a
# memory limit of 256Mi.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# A list of additional arguments for `sorcha-operator run`. Default: none.
extraArgs: []

# Additional environment variables for the operator, in the format of a container's `env`. Default: none.
extraEnv: []

# Additional labels for the operator's pods. Default: none.
podLabels: {}

# Annotations for the operator's pods. Default: none.
podAnnotations: {}

# The security context of the operator's pods. On OpenShift, the chart omits the user and group ids. The default meets
# the `restricted` Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile:
    type: RuntimeDefault

# The security context of the operator's container. The default meets the `restricted` Pod Security Standard.
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# The PriorityClass of the operator's pods. Default: none.
priorityClassName: ""

# The labels that a node must have to run the operator. Default: `kubernetes.io/os: linux` and
# `kubernetes.io/arch: amd64`, to match the image. A published chart selects no architecture.
nodeSelector:
  kubernetes.io/os: linux
  kubernetes.io/arch: amd64

# The tolerations of the operator's pods. Your own list replaces the default. Default: a pod is replaced 5 seconds after
# Kubernetes has marked its node as unreachable or not ready, instead of after 5 minutes.
tolerations:
- key: node.kubernetes.io/unreachable
  operator: Exists
  effect: NoExecute
  tolerationSeconds: 5
- key: node.kubernetes.io/not-ready
  operator: Exists
  effect: NoExecute
  tolerationSeconds: 5

# The affinity rules of the operator's pods. Default: none.
affinity: {}

# The topology spread constraints of the operator's pods. The chart adds a `labelSelector` if you omit it. Default:
# replicas are spread across nodes where possible.
topologySpreadConstraints:
- maxSkew: 1
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: ScheduleAnyway
  matchLabelKeys: [pod-template-hash]

# How long an operator pod may take to stop, from 1 to 600 seconds. The operator uses this time to finish requests and
# release its Lease. Default: `30`.
terminationGracePeriodSeconds: 30

# Settings for the operator's ServiceAccount.
serviceAccount:
  # Whether the chart creates the ServiceAccount. Default: `true`.
  create: true
  # The name of the ServiceAccount. Default: the name of the operator's Deployment, or `default` if
  # `serviceAccount.create` is false.
  name: ""
  # Annotations for the ServiceAccount. Default: none.
  annotations: {}

# Settings for the operator's RBAC permissions.
rbac:
  # Whether the chart creates roles and role bindings. Default: `true`.
  create: true
  # Whether the operator gets a ClusterRole to read StorageClasses and, with `watchNamespaces`, also nodes and
  # PersistentVolumes. Without it, the operator attempts each volume expansion unchecked. With `watchNamespaces`, it
  # then also says less about nodes, and moves no peers. Default: `true`.
  storageClasses: true
  # Whether the built-in roles `admin`, `edit` and `view` grant access to SorchaPeerNetwork and SorchaApplication
  # objects. Default: `true`.
  aggregate: true

# Settings for the Service that exposes the operator's metrics and health checks on port 7461.
service:
  # Whether the chart creates the metrics Service. Default: `true`.
  enabled: true
  # Annotations for the metrics Service. Default: none.
  annotations: {}

# Settings for enrolment, in which peers request their certificates from the operator on port 7460. Enrolment is used by
# networks with `spec.tls.delivery: enrol`, and by peers outside the cluster.
enrolment:
  # Whether the operator accepts enrolment requests. Default: `true`.
  enabled: true
  # The type of the enrolment Service. Use `NodePort` or `LoadBalancer` if peers outside the cluster need to enrol.
  # Default: `ClusterIP`.
  serviceType: ClusterIP
  # Annotations for the enrolment Service. Default: none.
  annotations: {}
  # The clients that may connect to the enrolment port, in the format of a NetworkPolicy's `from` list. Default: all
  # pods in the cluster if `enrolment.serviceType` is `ClusterIP`, otherwise any address.
  from: []

# Settings for the operator's PodDisruptionBudget.
podDisruptionBudget:
  # Whether the chart creates the PodDisruptionBudget. Default: `true`.
  enabled: true
  # How many operator replicas may be evicted at the same time, as a number or a percentage. Default: `1`.
  maxUnavailable: 1

# Settings for the NetworkPolicy of the operator's pods.
networkPolicy:
  # Whether the chart creates the NetworkPolicy. Default: `true`.
  enabled: true
  # The clients that may connect to the operator's metrics port (7461), in the format of a NetworkPolicy's `from` list.
  # Default: the pods in `networkPolicy.metricsNamespaces`.
  metricsFrom: []
  # The namespaces whose pods may read the metrics of the operator and of all peers. For the peers, the chart adds the
  # operator's own namespace, and a manifest can override the list with `spec.networkPolicy.metricsFrom`. Default: all
  # namespaces.
  metricsNamespaces: []
  # The addresses of the Kubernetes API server, as CIDR ranges. The NetworkPolicy lets the operator connect to these
  # addresses. Default: any address.
  apiServerCidrs: []
  # The ports on which the operator may connect to the Kubernetes API server. Include the target port of the
  # `kubernetes` Service. Default: `[443, 6443, 8443, 16443]`.
  apiServerPorts: [443, 6443, 8443, 16443]

# Settings for Prometheus and Grafana. The monitors and alerts require the Prometheus Operator.
monitoring:
  # Whether the chart creates a PodMonitor, so that Prometheus scrapes the operator's pods. Default: `false`.
  podMonitor: false
  # Whether the chart creates a ServiceMonitor, as an alternative to the PodMonitor. Requires `service.enabled`.
  # Default: `false`.
  serviceMonitor: false
  # How often Prometheus scrapes the operator. Default: `30s`.
  interval: 30s
  # Labels for the monitors and alert rules. Set them to match the selectors of your Prometheus. Default: none.
  labels: {}
  # Whether the chart creates a PrometheusRule with alerts for peers, networks and the operator. Default: `false`.
  alerts: false
  # The URL that alerts link to for troubleshooting steps. Publish this project's `docs/runbooks.md` where your team can
  # read it, and set this value to its URL. Default: `docs/runbooks.md`.
  runbooks: docs/runbooks.md
  # Whether the chart creates ConfigMaps with Grafana dashboards. The dashboard sidecar of Grafana's Helm chart loads
  # them. Default: `false`.
  dashboards: false
  # The labels that Grafana's sidecar uses to find the dashboard ConfigMaps. Default: `grafana_dashboard: "1"`.
  dashboardLabels:
    grafana_dashboard: "1"

# Settings for the temporary network that `helm test` creates. The network runs in the first namespace of
# `watchNamespaces`, or in the release's namespace if that list is empty.
smokeTest:
  # The number of peers in the test network, from 2 to 9. Default: `3`.
  peers: 3
  # The volume size of each test peer. Default: `64Mi`.
  storageSize: 64Mi
  # The StorageClass of the test volumes. Default: the cluster's default StorageClass.
  storageClassName: ""
  # The timeout for the whole test, from 10 to 3600 seconds. Default: `240`.
  timeoutSeconds: 240
