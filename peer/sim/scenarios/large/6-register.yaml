# A private register whose members are not all linked to each other. The figures are of the members.
name: 4 MiB, 40 members
peers: [100]
delayMs: [60]
mbps: 100
bodyBytes: 4194304
warmUp: 0
spacingMs: 5000
repairRounds: 0
slowStart: true
transactions: 5
seeds: 1
members: 40
bars:
- { repaired: 1.0, p95Ms: 2000, copies: 1.2, originCopies: 1.3 }
