# The bodies are so far apart that every connection begins with TCP's initial window.
name: 4 MiB, slow start
peers: [100, 1000]
delayMs: [60]
mbps: 100
bodyBytes: 4194304
warmUp: 0
spacingMs: 5000
repairRounds: 0
slowStart: true
transactions: 5
seeds: 1
warmStart: true
bars:
- { reach3S: 1.0, copies: 1.15, originCopies: 1.3 }
- { peers: [100], p95Ms: 1250 }
- { peers: [1000], p95Ms: 1500 }
