name: 10 Mbit/s at a round trip of 600 ms
backlog: { atShop: 20000, bodyBytes: 3800, upKbit: [10000], downKbit: [10000] }
others: 1
delayMs: 300
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
