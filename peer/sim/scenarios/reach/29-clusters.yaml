# In each region two peers can be dialled from the others, except in the last, which only dials out.
name: 4 clusters
peers: [12, 100]
delayMs: [60]
geography: { regions: 4, exposed: 2, closed: 1 }
bars:
- { reach3S: 1.0, overDirect: 1.25, copiesBetweenRegions: 3.3 }
