name: bodies of 500 KB at 64 kbit/s
backlog: { hasSoldBefore: true, atShop: 6, bodyBytes: 500000, upKbit: [64], downKbit: [64] }
others: 1
delayMs: 100
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newP50Ms: 6000 }
