# Overloaded senders shed a fifth of all frames, except those that maintain links.
name: 20 % dropped
peers: [10, 100, 1000]
delayMs: [20, 60, 80]
faults: { drop: 0.2 }
bars:
- { reach3S: 0.999, repaired: 1.0 }
- { copies: 2.2, noticeBytes: 1000 }
- { peers: [1000], delayMs: [60], p95Ms: 325 }
