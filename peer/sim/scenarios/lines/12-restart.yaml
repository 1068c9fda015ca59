name: the shop has restarted while it was offline
backlog: { atShop: 3000, bodyBytes: 600, upKbit: [256], downKbit: [256], restarts: true }
others: 1
delayMs: 40
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
