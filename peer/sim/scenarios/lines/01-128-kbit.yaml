name: 2,000 orders at 128 kbit/s
backlog: { atShop: 2000, bodyBytes: 300, upKbit: [128], downKbit: [128], private: true }
others: 1
delayMs: 20
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newP50Ms: 2000 }
