# Without sites, only the round trips show where peers are.
name: 16 regions, no site set
peers: [1000]
delayMs: [60]
geography: { regions: 16, unlabelled: true }
bars:
- { reach3S: 1.0, overDirect: 1.3 }
