# Almost only heartbeats are sent between two transactions; an idle peer must not be treated as unresponsive and skipped.
name: quiet
peers: [50]
delayMs: [20]
sigma: 0.1
heartbeat: true
warmUp: 10
transactions: 60
spacingMs: 730
seeds: 1
bars:
- { lastP95Ms: 70, copies: 1.08, reach3S: 0.999, repaired: 1.0 }
