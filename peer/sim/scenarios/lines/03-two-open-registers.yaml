name: new orders in a second open register at 256 kbit/s
backlog: { atShop: 4000, bodyBytes: 1000, upKbit: [256], downKbit: [8000] }
others: 1
delayMs: 20
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
