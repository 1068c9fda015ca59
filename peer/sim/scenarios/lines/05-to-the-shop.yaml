name: the shop catches up at 512 kbit/s, and answers at 32
backlog: { atOffice: 5000, bodyBytes: 600, upKbit: [32], downKbit: [512] }
others: 1
delayMs: 50
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
