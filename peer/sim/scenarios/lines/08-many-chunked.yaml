name: 300 bodies of 20 KB at 512 kbit/s
backlog: { hasSoldBefore: true, atShop: 300, bodyBytes: 20000, upKbit: [512], downKbit: [512] }
others: 1
delayMs: 50
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
