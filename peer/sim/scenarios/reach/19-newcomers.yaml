# Peers join cold a second before; they submit half of the transactions.
name: 10 % newcomers
peers: [100, 1000]
delayMs: [20, 60, 80]
faults: { newcomers: 0.1 }
bars:
- { reach3S: 0.999, repaired: 1.0 }
- { copies: 2.2, noticeBytes: 1000 }
