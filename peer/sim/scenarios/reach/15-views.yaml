# Every peer misses a tenth of the roster; a tenth sees half as many rows, another tenth twice as many.
name: views differ
peers: [10, 100, 1000]
delayMs: [20, 60, 80]
faults: { views: 0.1 }
bars:
- { reach3S: 0.999, repaired: 1.0 }
- { copies: 2.2, noticeBytes: 1000 }
- { peers: [1000], delayMs: [60], p95Ms: 260 }
