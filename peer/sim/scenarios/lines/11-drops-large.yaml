name: large bodies on a line that drops every minute
backlog: { hasSoldBefore: true, atShop: 3, bodyBytes: 2000000, upKbit: [256], downKbit: [256], drops: true }
others: 1
delayMs: 40
watchedS: 600
least: { linePercent: 80 }
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0 }
