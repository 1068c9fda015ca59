name: 6,000 orders are submitted at once while the line is up
backlog: { atShop: 6000, bodyBytes: 300, upKbit: [256], downKbit: [256], online: true }
others: 1
delayMs: 40
watchedS: 600
least: { linePercent: 80 }
# The first new orders wait their turn behind the burst, which flow control admits at 500 a second.
most: { missing: 0, duplicatesPercent: 2, late: 0, republished: 0, outbox: 0, violations: 0, newP50Ms: 1000, newMostMs: 10000 }
