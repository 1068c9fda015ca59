# These peers take chunks and send none; half of them offer them all the same.
name: 4 MiB, 20 % withhold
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
faults: { withholding: 0.2 }
bars:
- { repaired: 1.0, p95Ms: 3000, copies: 1.5, originCopies: 1.3 }
