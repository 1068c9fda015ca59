name: 5 Mbit/s at a round trip of 600 ms
backlog: { atShop: 10000, bodyBytes: 4000, upKbit: [5000], downKbit: [10000] }
others: 1
delayMs: 300
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
