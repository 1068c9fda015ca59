name: the line drops every minute
backlog: { atShop: 4000, bodyBytes: 600, upKbit: [200], downKbit: [200], drops: true }
others: 1
delayMs: 40
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0 }
