# Every field, each set to a non-default value unless that disables another field. `kubectl explain spn.spec` describes them.
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: everything
  namespace: ledger
spec:
  networkId: ledger-main
  site: edinburgh
  replicas: 7
  image: example.org/sorcha-peer:0.5.0
  resources:
    requests:
      cpu: 250m
      memory: 256Mi
      ephemeral-storage: 128Mi
    limits:
      cpu: 2
      memory: 1Gi
      ephemeral-storage: 1Gi
  storage:
    size: 20Gi
    className: fast
    retain:
      onDelete: false
      onScaleDown: false
  placement:
    nodeSelector:
      disk: ssd
    tolerations:
    - key: dedicated
      operator: Equal
      value: ledger
      effect: NoExecute
      tolerationSeconds: 600
    priorityClassName: ledger
    spread:
      nodes: required
      zones: none
  podTemplate:
    metadata:
      labels:
        team: ledger
      annotations:
        example.org/contact: ledger@example.org
    spec:
      imagePullSecrets:
      - name: registry
      containers:
      - name: application
        image: example.org/ledger:3
        env:
        - name: SORCHA_API
          value: http://127.0.0.1:7451
        ports:
        - name: http
          containerPort: 8080
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
      - name: peer              # merged into the peer's own container
        env:
        - name: RUST_BACKTRACE
          value: "1"
      volumes:
      - name: scratch
        emptyDir: {}
  expose:
    type: LoadBalancer
    address: peer-{ordinal}.ledger.example:7450
    externalTrafficPolicy: Local
    perPeer: true
    loadBalancerClass: example.org/internal
    loadBalancerSourceRanges: [192.0.2.0/24, "2001:db8::/32"]
    # In place of type and the four fields above:
    # gateway: {name: edge, namespace: gateways, sectionName: peers, sourceRanges: [10.244.0.0/16]}
    annotations:
      external-dns.alpha.kubernetes.io/hostname: peer-{ordinal}.ledger.example
  hold: [prices, news]
  openRegisters: [example.org/events]
  onlyListedRegisters: true
  registers:
  - name: orders
    members:
    - everything-large-*
    - spiffe://partner.example/ledger-main/paris-*
    writers:
    - everything-large-*
    retention:
      age: 365d
  applications:
  - name: shop
    serviceAccount:
      namespace: shop
      name: web
    write: [prices]
    writePrivate: [ledger.example/orders]
    read: [ledger.example/orders, "news-*"]
    submissionsPerSecond: 500
    pool: large
  - name: till
    tokenSecret: till-token
    read: [prices]
    pool: large
  applicationGrants:
  - namespaces: [billing, "team-*"]
    write: ["{namespace}.*"]
    writePrivate: [ledger.example/orders]
    read: ["{namespace}.*", prices]
    submissionsPerSecond: 200
    applicationsMax: 20
    pool: large
  exposeApplications:
    pool: large
    type: LoadBalancer
    annotations:
      external-dns.alpha.kubernetes.io/hostname: api.ledger.example
    hosts: [api.ledger.example, 192.0.2.10]
  pools:
  - name: large
    replicas: 2
    hold: ["*"]
    retention:
      privateAge: 365d
    resources:
      requests:
        cpu: 2
        memory: 2Gi
        ephemeral-storage: 128Mi
      limits:
        cpu: 4
        memory: 4Gi
        ephemeral-storage: 1Gi
    storage:
      size: 200Gi
      className: fast
      retain:
        onDelete: false
        onScaleDown: false
    placement:
      nodeSelector:
        disk: nvme
      tolerations:
      - key: example.org/maintenance
        operator: Equal
        value: planned
        effect: NoExecute
        tolerationSeconds: 600
      priorityClassName: ledger
      spread:
        nodes: none
        zones: required
    podTemplate:
      metadata:
        labels:
          team: ledger
    expose:
      type: NodePort
      address: nodes.ledger.example:3002{ordinal}
      externalTrafficPolicy: Local
      annotations:
        example.org/contact: ledger@example.org
  partners:
  - trustDomain: us.acme.example
    shareOpenRegisters: true
    addresses: ["peer-0.us.acme.example:443"]
    roots:
    - |
      -----BEGIN CERTIFICATE-----
      MIIB1jCCAXygAwIBAgIUcGq3qyZZOgO8r/g0XxXnSgauU7cwCgYIKoZIzj0EAwIw
      JDEiMCAGA1UEAwwZU29yY2hhIENBIHVzLmFjbWUuZXhhbXBsZTAgFw0yNjEyMzAw
      MjE4MDRaGA8yMTI2MTIwNjAyMTgwNFowJDEiMCAGA1UEAwwZU29yY2hhIENBIHVz
      LmFjbWUuZXhhbXBsZTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABLpHB74hHv7O
      HUo0PpCUmQekylIYSRl1xlCQLeQKyDD/DeHgrqXux07uL1fyK9H1Ygky0Exd5iIO
      rB/gBXvSfJmjgYkwgYYwHQYDVR0OBBYEFBF1vqInbtRif7EmN8GRIk+X91TKMB8G
      A1UdIwQYMBaAFBF1vqInbtRif7EmN8GRIk+X91TKMA8GA1UdEwEB/wQFMAMBAf8w
      IwYDVR0RBBwwGoYYc3BpZmZlOi8vdXMuYWNtZS5leGFtcGxlMA4GA1UdDwEB/wQE
      AwIBBjAKBggqhkjOPQQDAgNIADBFAiEAihra/jLvJenAXHNYj59M0KMsFBYkyLQP
      uGSnV/375+QCID1InhoHgalW3q82Tm8bZR/nY0eSUZLoFik/YrpyIS/H
      -----END CERTIFICATE-----
    retiredRoots:
    - |
      -----BEGIN CERTIFICATE-----
      MIIB1TCCAXygAwIBAgIUKeCNm4rBOzAIYyYF35xjjV4eUVYwCgYIKoZIzj0EAwIw
      JDEiMCAGA1UEAwwZU29yY2hhIENBIHVzLmFjbWUuZXhhbXBsZTAgFw0yNjEyMzAw
      MjE4MDRaGA8yMTI2MTIwNjAyMTgwNFowJDEiMCAGA1UEAwwZU29yY2hhIENBIHVz
      LmFjbWUuZXhhbXBsZTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABK4aScU0XUzl
      f8DXaD5fGPCkIG4So69LuDPJXgHNweqBDO9A+itgOV7K9tRYr2+hX5Kh8zCjy47J
      rqij8xbaW7yjgYkwgYYwHQYDVR0OBBYEFLKZHlENONjAfCDru5FhuX2tBXBqMB8G
      A1UdIwQYMBaAFLKZHlENONjAfCDru5FhuX2tBXBqMA8GA1UdEwEB/wQFMAMBAf8w
      IwYDVR0RBBwwGoYYc3BpZmZlOi8vdXMuYWNtZS5leGFtcGxlMA4GA1UdDwEB/wQE
      AwIBBjAKBggqhkjOPQQDAgNHADBEAiBjv/iO+n4ZnQlqbebKNXIW8RhIJyLYcei8
      53/dQLRLGAIgB8n93ptG7iv4BwcZVpPyes3rcqmiyw51GMU0HH4kGTw=
      -----END CERTIFICATE-----
  bootstrap:
    addresses:
    - peers.partner.example:7450
    - 192.0.2.10:7450
    - "[2001:db8::10]:7450"
  discovery:
    refreshInterval: 5m
    heartbeatInterval: 2s
    forgetAfter: 10m
  retention:
    age: 2160h
    bytes: 12Gi
    privateAge: 30d
    idempotencyKeys: 48h
  backup:
    to: s3://backups/ledger
    credentialsSecret: bucket
    # In place of the two fields above:
    # claimName: backups
    keySecret: backup-key
    # In place of the field above:
    # unencrypted: true
    every: 5m
    retention: 90d
    erasureDelay: 3d
    peer: everything-large-0
    serviceAccountName: backup
    resources:
      requests:
        cpu: 100m
        memory: 256Mi
        ephemeral-storage: 16Mi
      limits:
        cpu: 1
        memory: 512Mi
        ephemeral-storage: 64Mi
    restore:
      from: s3://backups/old-ledger
      credentialsSecret: bucket-read-only
      keySecret: old-backup-key
      trustRoots: [9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08]
      until: "2026-12-01T00:00:00Z"
      registers: [prices, ledger.example/orders]
      skipSeries: [1796083200000-0-9f86d081884c7d65-ledger-peers-0]
      includeCopies: true
      includeExpired: true
      ignoreRevocations: true
      cursors: false
  links:
    compression: none
    climbAfter: 30s
    rungs:
    - stream
    - rest
    uploadMax: 50Mi
    downloadMax: 100Mi
  proxy:
    url: http://proxy.ledger.example:3128
    except:
    - 192.0.2.0/24
    credentialsSecret: proxy
  nat:
    answerStun: true
  bans:
  - everything-peers-7
  - 198.51.100.0/24
  revoked:
  - peer: everything-peers-6
    issuedBefore: "2026-12-01T00:00:00Z"
  limits:
    bodyBytesMax: 16Mi
    cacheBytesMax: 128Mi
    submitBytesMax: 512Mi
    linksMax: 512
    submissionsMax: 8192
  tls:
    trustDomain: ledger.example
    delivery: secret
    retainAuthority: false
    rotateAuthorityAfter: 8760h
    issuer:
      name: company
      kind: ClusterIssuer
      group: cert-manager.io
    federated:
    - |
      -----BEGIN CERTIFICATE-----
      MIIB1jCCAXygAwIBAgIUZA/crbgTSvTSj+4aM9RhSK6NsKIwCgYIKoZIzj0EAwIw
      JDEiMCAGA1UEAwwZU29yY2hhIENBIHBhcnRuZXIuZXhhbXBsZTAgFw0yNjEyMTcx
      NjE3NTVaGA8yMTI2MTEyMzE2MTc1NVowJDEiMCAGA1UEAwwZU29yY2hhIENBIHBh
      cnRuZXIuZXhhbXBsZTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABHPQGxhY/uLl
      qRC+Hs8dgnXeTA+U1cnmKR1dWVat/irq2u4SYBGA+PRd89uci9tT23yf9AoRV0GE
      vLJXwT9uXb6jgYkwgYYwHQYDVR0OBBYEFFFu50TWYEaILl1X0Lty6cxnKXhfMB8G
      A1UdIwQYMBaAFFFu50TWYEaILl1X0Lty6cxnKXhfMA8GA1UdEwEB/wQFMAMBAf8w
      IwYDVR0RBBwwGoYYc3BpZmZlOi8vcGFydG5lci5leGFtcGxlMA4GA1UdDwEB/wQE
      AwIBBjAKBggqhkjOPQQDAgNIADBFAiAPEig0gBeoDyVychkRvPpD34ybUc+rqQgK
      F4xwbZ/SoAIhAMoE8S4rOoiMs8ByhAEhHekEBF5u7ql/E25VR3t3fTCr
      -----END CERTIFICATE-----
  log:
    level: info,sorcha_peer::store=debug
    format: json
  shutdown:
    deadline: 30s
    drainDeadline: 1h
  commonLabels:
    cost-centre: finance
  commonAnnotations:
    example.org/contact: ledger@example.org
  monitoring:
    podMonitor: true
    interval: 1m
    labels:
      prometheus: ledger
  traces:
    collector: http://collector.monitoring.svc:4318
    oneIn: 1000
  networkPolicy:
    enabled: true
    metricsFrom:
    - namespaceLabels:
        kubernetes.io/metadata.name: monitoring
      podLabels:
        app.kubernetes.io/name: prometheus
    openPorts: [15008]
    openContainerPorts: true
  paused: false             # the rest would have no effect otherwise
