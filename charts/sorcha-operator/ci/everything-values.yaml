# Every value differs from its default, as far as the values can be combined.
image:
  repository: registry.example:5000/sorcha/sorcha-operator
  tag: 9.9.9
  pullPolicy: Always
peerImage:
  repository: registry.example:5000/sorcha/sorcha-peer
  tag: 9.9.8
  architectures: [amd64, arm64]
imagePullSecrets:
- name: registry
nameOverride: sorcha
fullnameOverride: peers-operator
commonLabels:
  team: ledger
commonAnnotations:
  example.org/contact: ledger@example.org
replicas: 3
leaseSeconds: 30
concurrency: 4
requestsPerSecond: 20
resyncSeconds: 60
log:
  level: info,sorcha_operator=debug
  format: text
resources:
  requests:
    cpu: 100m
    memory: 128Mi
    ephemeral-storage: 16Mi
  limits:
    cpu: 1
    memory: 512Mi
extraArgs:
- --help
extraEnv:
- name: SSL_CERT_FILE
  value: /etc/ssl/certs/ca.pem
- name: NODE_NAME
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
podLabels:
  sidecar.istio.io/inject: "false"
podAnnotations:
  example.org/rank: "1"
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: Localhost
    localhostProfile: profiles/operator.json
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  runAsNonRoot: true
  capabilities:
    drop: [ALL]
priorityClassName: system-cluster-critical
nodeSelector:
  node-role.kubernetes.io/infra: ""
tolerations:
- key: node-role.kubernetes.io/infra
  operator: Exists
  effect: NoSchedule
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels:
          app.kubernetes.io/component: operator
topologySpreadConstraints:
- maxSkew: 1
  minDomains: 2
  topologyKey: topology.kubernetes.io/zone
  whenUnsatisfiable: DoNotSchedule
- maxSkew: 2
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: ScheduleAnyway
  labelSelector:
    matchLabels:
      team: ledger
terminationGracePeriodSeconds: 60
serviceAccount:
  name: operator-account
  annotations:
    example.org/role: operator
rbac:
  storageClasses: false
service:
  annotations:
    example.org/scrape: "true"
enrolment:
  serviceType: LoadBalancer
  annotations:
    example.org/pool: outside
  from:
  - ipBlock:
      cidr: 192.0.2.0/24
podDisruptionBudget:
  maxUnavailable: 50%
networkPolicy:
  metricsNamespaces: [monitoring]
  metricsFrom:
  - namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: monitoring
    podSelector:
      matchLabels:
        app.kubernetes.io/name: prometheus
  - ipBlock:
      cidr: 192.0.2.0/24
  apiServerCidrs:
  - 198.51.100.7/32
  - 2001:db8::/64
  apiServerPorts: [6443]
monitoring:
  podMonitor: true
  interval: 1m
  labels:
    release: prometheus
  alerts: true
  runbooks: https://wiki.example/sorcha/runbooks
  dashboards: true
  dashboardLabels:
    grafana: pages
smokeTest:
  peers: 5
  storageSize: 1Gi
  storageClassName: fast
  timeoutSeconds: 600
