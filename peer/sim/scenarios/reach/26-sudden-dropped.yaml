# Senders begin to shed frames in a network that has lost nothing so far, and announces sparsely.
name: 20 % dropped suddenly
peers: [50, 300]
delayMs: [60]
sigma: 0.1
faults: { drop: 0.2, sudden: true }
bars:
- { copies: 2.2, noticeBytes: 1000, reach3S: 0.999, repaired: 1.0 }
