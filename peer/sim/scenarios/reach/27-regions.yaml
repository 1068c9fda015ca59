# Each peer names its region as its site. The delays are those between the regions.
name: 16 regions
peers: [1000]
delayMs: [60]
geography: { regions: 16 }
bars:
- { reach3S: 1.0, overDirect: 1.15, copiesBetweenRegions: 16 }
