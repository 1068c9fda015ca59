# The origin hands chunks to dead peers, and has to find out.
name: 4 MiB, 20 % dead
peers: [20, 100]
delayMs: [60]
mbps: 100
bodyBytes: 4194304
warmUp: 0
spacingMs: 5000
repairRounds: 0
slowStart: true
transactions: 5
seeds: 1
faults: { dead: 0.2 }
bars:
- { repaired: 1.0, p95Ms: 2500, copies: 1.2, originCopies: 1.3 }
