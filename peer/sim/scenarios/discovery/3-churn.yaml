# Ten times the expected rate, half of them without notice. With 300 peers: no live peer is forgotten, departed peers are remembered for 39 s at most,
# a newcomer is unknown to some peer for 15 s at most; 6 KB a second and peer.
name: 10 % replaced a minute
peers: 1000
startS: 10
churnPerMinute: 0.1
watchedS: 180
bars: { forgottenS: 5, rememberedS: 60, joinedS: 30, missing: 0 }
