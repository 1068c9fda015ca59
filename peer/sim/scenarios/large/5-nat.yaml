# Peers behind a NAT are handed no chunks, and have no links to each other.
name: 4 MiB, 50 % behind NAT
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
faults: { nat: 0.5 }
bars:
- { repaired: 1.0, p95Ms: 2000, copies: 1.2, originCopies: 1.3 }
