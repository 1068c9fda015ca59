name: both sides have a backlog
backlog: { atShop: 3000, atOffice: 3000, bodyBytes: 600, upKbit: [256], downKbit: [256] }
others: 1
delayMs: 50
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newP50Ms: 2000, newMostMs: 4000 }
