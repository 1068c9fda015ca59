# A private register in a network with a grid. Members behind NATs reach each other through relays. Metrics cover only the members.
name: 60 members, 30 % behind NAT
peers: [100]
delayMs: [60]
members: 60
faults: { nat: 0.3 }
bars:
- { reach3S: 1.0, repaired: 1.0 }
- { p95Ms: 350, copies: 1.2, noticeBytes: 1000 }
