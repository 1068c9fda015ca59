# As large as docs/internals/benchmarks.md asks, for this condition alone: a run takes minutes and gigabytes. It begins with all links
# established (docs/internals/simulator.md): making some two million of them over the network would take longer than what is measured.
name: nothing fails
peers: [10000]
delayMs: [60]
warmStart: true
warmUp: 0
seeds: 1
bars:
- { p95Ms: 215, copies: 1.08, noticeBytes: 800, reach3S: 0.999, repaired: 1.0, realS: 120, memoryGib: 12 }
