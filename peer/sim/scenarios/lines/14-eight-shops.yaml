name: eight shops return at once
backlog: { atShop: 1000, bodyBytes: 1000, upKbit: [128], downKbit: [1000], private: true }
others: 8
delayMs: 40
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 3000 }
