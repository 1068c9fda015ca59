# Some peers accept transactions but relay none; half of them still announce transactions.
name: 10 % withhold and lie
peers: [10, 100, 1000]
delayMs: [20, 60, 80]
faults: { withholding: 0.1 }
bars:
- { reach3S: 0.999, repaired: 1.0 }
- { copies: 2.2, noticeBytes: 1000 }
- { peers: [1000], delayMs: [60], p95Ms: 300 }
