# Half of the peers die at once, and with them half of all links: a peer whose dial fails reports it. Measured: departed peers are remembered for
# 17 s at most in 60 seeds of 100 peers.
name: half of all killed at once
peers: 100
startS: 5
killed: 0.5
watchedS: 60
seeds: 20
bars: { forgottenS: 5, rememberedS: 30, missing: 0 }
