# Values from which mod.rs makes manifests. Each value is tried alone in each field of its group, then in random combinations.
# Many are wrong or doubtful on purpose: the released operator decides which of them count.
- fields: [discovery.refreshInterval, discovery.heartbeatInterval, discovery.forgetAfter, links.climbAfter, retention.age,
    retention.idempotencyKeys, shutdown.deadline, shutdown.drainDeadline, monitoring.interval, tls.rotateAuthorityAfter]
  values: [1s, 10s, 30s, 60s, 060s, 1500ms, 1m, 15m, 1h, 24h, 720h, 1h30m, 1m30s, 90d, "90", 600]
- fields: [storage.size, limits.bodyBytesMax, limits.cacheBytesMax, limits.submitBytesMax, retention.bytes, links.uploadMax]
  values: [16Mi, 64Mi, 1Gi, 1024Mi, 1.5Gi, 100M, 1e8, "67108864", 67108864, 64 MB]
- fields: [resources]
  values:
  - {}
  - {requests: {cpu: 2, memory: 1Gi}}
  - {requests: {cpu: "0.5"}, limits: {cpu: 1000m}}
  - {limits: {cpu: 10m, memory: 64Mi, ephemeral-storage: 1Gi}}
  - {requests: {}, limits: {}}
- fields: [replicas, limits.linksMax, limits.submissionsMax, traces.oneIn]
  values: [0, 1, 10, 256, 1000]
- fields: [networkId, site, storage.className, placement.priorityClassName, proxy.credentialsSecret]
  values: [a, a-1, a.b, A_b, "1", "true", ""]
- fields: [image]
  values: [sorcha-peer:0.4.0, "registry.example:5000/a/b@sha256:00", b]
- fields: [tls.trustDomain]
  values: [example.org, ledger.example, localhost, "10.0.0.1", a_b.example]
- fields: [tls.delivery]
  values: [enrol, secret]
- fields: [log.level]
  values: [info, debug, "off", warning, verbose, "3", "info,sorcha_peer::store=debug", "info,", "a=b", "=", "sorcha_peer", "a=debug=1"]
- fields: [log.format]
  values: [text, json]
- fields: [links.compression]
  values: [lz4, none]
- fields: [links.rungs]
  values: [[stream], [rest, stream], [stream, exchange, rest], [stream, stream], []]
- fields: [paused, nat.answerStun, networkPolicy.enabled, monitoring.podMonitor, storage.retain.onDelete, tls.retainAuthority]
  values: [true, false]
- fields: [bans]
  values: [[a], ["198.51.100"], [192.0.2.300], [10.0.0.x], ["1.2"], [192.0.2.1], [192.0.2.01], [192.0.2.1/24], [0.0.0.0/0], [10.0.0.0/08],
    ["2001:db8::1"], ["2001:DB8::/32"], ["::ffff:192.0.2.1"], ["::ffff:192.0.2.0/120"], ["::/0"], ["spiffe://b.example/net/a"],
    ["spiffe://b_c/net/1.2"], [a, 198.51.100.0/24, "198.51.100"]]
- fields: [revoked]
  values:
  - [{peer: a}]
  - [{peer: "198.51.100"}]
  - [{peer: 192.0.2.1}]
  - [{peer: "spiffe://b.example/net/a", issuedBefore: "2026-12-01T00:00:00Z"}]
  - [{peer: a, issuedBefore: "2026-12-01T01:00:00+01:00"}]
  - [{peer: a, issuedBefore: "1960-01-01T00:00:00Z"}]
  - [{peer: a, issuedBefore: "2026-06-30T23:59:60Z"}]
  - [{peer: a, issuedBefore: "9000-01-01T00:00:00Z"}]
- fields: [bootstrap.addresses]
  values: [[], ["b.example:7450"], ["B.Example:7450"], ["192.0.2.1:7450", "[2001:db8::1]:7450"], ["192.0.2.300:7450"], ["198.51.100:7450"],
    ["0.0.0.0:7450"], ["b..example:7450"], ["b.example.:7450"], ["_sorcha._tcp.b.example"], ["[:::]:7450"], ["b.example:07450"], [b.example]]
- fields: [proxy.url, traces.collector]
  values: [none, environment, "http://proxy.example:3128", "http://Proxy.example/", "http://[2001:db8::1]:3128", "http://192.0.2.300:1",
    "http://proxy.example:0", "http://proxy.example:99999", "http://a..b"]
- fields: [proxy]
  values:
  - {url: "http://proxy.example:3128", except: [.example, 192.0.2.0/24, "*"]}
  - {url: "http://proxy.example:3128", except: ["*.example", "[2001:db8::1]", "a.example:80"]}
  - {url: "http://proxy.example:3128", except: ["198.51.100", 192.0.2.1/24]}
  - {url: "http://proxy.example:3128", except: [10.0.0.0/33]}
  - {url: "http://proxy.example:3128", except: ["10.*"]}
  - {url: "http://proxy.example:3128", credentialsSecret: proxy}
  - {except: [.example]}
- fields: [expose]
  values:
  - {}
  - {type: LoadBalancer, annotations: {a: b}}
  - {type: NodePort, address: "n.example:3045{ordinal}"}
  - {type: LoadBalancer, address: "peer-{ordinal}.example:7450", externalTrafficPolicy: Local}
  - {type: ClusterIP, address: "192.0.2.{ordinal}:7450"}
- fields: [pools]
  values:
  - [{name: edge}]
  - [{name: edge, replicas: 0, storage: {size: 2Gi}, resources: {limits: {memory: 1Gi}}}]
  - [{name: edge, hold: [prices]}]
  - [{name: a, expose: {type: NodePort, address: "n.example:3045{ordinal}"}}, {name: b, expose: {type: NodePort, address: "m.example:3045{ordinal}"}}]
- fields: [placement]
  values:
  - {nodeSelector: {disk: ssd, kubernetes.io/arch: arm64}}
  - {tolerations: [{operator: Exists}]}
  - {tolerations: [{key: a, value: b, effect: NoExecute, tolerationSeconds: 0}]}
  - {spread: {nodes: required, zones: none}}
- fields: [podTemplate]
  values:
  - {}
  - {metadata: {labels: {team: a}, annotations: {note: ""}}}
  - {spec: {securityContext: {fsGroup: null}}}
  - {spec: {securityContext: {fsGroup: 1}, terminationGracePeriodSeconds: 600}}
  - {spec: {containers: [{name: app, image: app, ports: [{containerPort: 8080}]}]}}
  - {spec: {containers: [{name: app, image: app, ports: [{containerPort: "8080"}]}]}}
  - {spec: {containers: [{name: app, image: app, ports: [{name: http}]}]}}
  - {spec: {containers: [{name: app, image: app, resources: {limits: {cpu: 1.0}}}]}}
  - {spec: {containers: [{name: peer, envFrom: [{configMapRef: {name: more}}]}]}}
  - {spec: {containers: [{name: peer, env: [{name: RUST_BACKTRACE, value: "1"}]}], volumes: [{name: scratch, emptyDir: {}}]}}
  - {spec: {initContainers: [{name: prepare, image: app}]}}
- fields: [networkPolicy]
  values:
  - {metricsFrom: [{podLabels: {app: prometheus}}]}
  - {openPorts: [15008, 9000]}
- fields: [hold, openRegisters]
  values: [[], ["*"], [all], [prices, news], [example.org/orders]]
- fields: [registers]
  values:
  - [{name: orders, members: ["net-peers-*"]}]
  - [{name: orders, members: ["net-peers-*", "spiffe://b.example/net/*"], writers: [net-peers-0], retention: {age: 90d}}]
  - [{name: orders, members: ["net-peers-*"], retention: {age: "90"}}]
- fields: [onlyListedRegisters]
  values: [true]
- fields: [applications]
  values:
  - [{name: shop, serviceAccount: {namespace: shop, name: web}, write: [prices], read: ["news-*"], submissionsPerSecond: 500}]
  - [{name: till, tokenSecret: till-token, read: [prices]}]
- fields: [backup]
  values:
  - {to: "s3://backups/ledger", credentialsSecret: bucket, keySecret: backup-key, every: 5m}
  - {claimName: backups, keySecret: backup-key, retention: 90d, erasureDelay: 3d}
  - {claimName: backups}
  - {claimName: backups, keySecret: backup-key, restore: {from: "s3://backups/old", credentialsSecret: old-bucket, keySecret: old-key}}
  - {claimName: backups, keySecret: backup-key, restore: {skipSeries: [1796083200000-0-9f86d081884c7d65-net-peers-0], includeCopies: true}}
