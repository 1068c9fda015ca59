# Six of twenty bootstrap peers and a third of the other peers collude: they advertise only each other to newcomers.
name: 30 % of the introducers work together
peers: 200
addresses: 20
malicious: 0.3
maliciousAddresses: 0.3
newcomers: 60
startS: 10
watchedS: 90
seeds: 5
bars: { eclipsed: 0, missing: 0 }
