# An eclipse is unavoidable if every peer that a newcomer can ask is malicious. This scenario shows that the metric detects one.
name: all introducers work together
peers: 200
addresses: 20
malicious: 0.3
maliciousAddresses: 1
newcomers: 60
startS: 10
watchedS: 90
bars: { eclipsedLeast: 60 }
