# As 2-slow-start.yaml. With so few peers the result depends on the seed, so the median of several decides.
name: 4 MiB, slow start
peers: [20]
delayMs: [60]
mbps: 100
bodyBytes: 4194304
warmUp: 0
spacingMs: 5000
repairRounds: 0
slowStart: true
transactions: 5
warmStart: true
bars:
- { reach3S: 1.0, copies: 1.15, originCopies: 1.3 }
- { peers: [20], p95Ms: 1000 }
