# Each peer has to upload one copy, which takes 3.4 s.
name: 4 MiB, 10 Mbit/s
peers: [20]
delayMs: [60]
mbps: 10
bodyBytes: 4194304
warmUp: 0
spacingMs: 20000
repairRounds: 0
slowStart: true
buffered: true
transactions: 5
seeds: 1
warmStart: true
bars:
- { p95Ms: 5500, copies: 1.1, originCopies: 1.3 }
