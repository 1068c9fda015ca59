name: the rate changes every 20 s
backlog: { atShop: 8000, bodyBytes: 1000, upKbit: [1000, 64, 2000, 200], downKbit: [128, 4000] }
others: 1
delayMs: 40
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 9000 }
