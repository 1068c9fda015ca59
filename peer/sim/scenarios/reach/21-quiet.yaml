# Almost only heartbeats are sent between two transactions; an idle peer must not be treated as unresponsive and skipped.
name: quiet
peers: [50, 1000]
delayMs: [20]
sigma: 0.1
heartbeat: true
warmUp: 10
transactions: 40
spacingMs: 2700
bars:
- { copies: 1.08, reach3S: 0.999, repaired: 1.0 }
- { peers: [50], lastP95Ms: 70 }
- { peers: [1000], lastP95Ms: 90 }
