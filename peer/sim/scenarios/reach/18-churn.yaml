# Peers are replaced at ten times the rate of 1 % a minute, half of them without notice.
name: 10 % replaced a minute
peers: [100, 1000]
delayMs: [20, 60, 80]
faults: { churnPerMinute: 0.1 }
bars:
- { reach3S: 0.999, repaired: 1.0 }
- { copies: 2.2, noticeBytes: 1000 }
