# The load of the comparison with gossipsub, without heartbeats: nothing fails, and bodies are smaller than their overhead.
name: 256 B, 2 a second
peers: [50]
delayMs: [20]
sigma: 0.1
bodyBytes: 256
transactions: 60
spacingMs: 500
bars:
- { wirePerBodyByte: 3.6, copies: 1.08, lastP95Ms: 70, reach3S: 0.999, repaired: 1.0 }
