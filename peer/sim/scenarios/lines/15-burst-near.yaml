name: 1,000 orders are submitted at once on a slow line with the round trip of a LAN
backlog: { atShop: 1000, bodyBytes: 500, upKbit: [512], downKbit: [10000], online: true }
others: 1
delayMs: 0.2
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newMostMs: 2000 }
