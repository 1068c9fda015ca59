# Some peers are dead but not yet detected: these runs have no heartbeats.
name: 30 % dead
peers: [10, 100, 1000]
delayMs: [20, 60, 80]
faults: { dead: 0.3 }
bars:
- { reach3S: 0.999, repaired: 1.0 }
- { copies: 2.2, noticeBytes: 1000 }
- { peers: [1000], delayMs: [60], p95Ms: 325 }
