name: 32 kbit/s at a round trip of 600 ms
backlog: { atShop: 1000, bodyBytes: 300, upKbit: [32], downKbit: [32], private: true }
others: 1
delayMs: 300
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newP50Ms: 9000 }
