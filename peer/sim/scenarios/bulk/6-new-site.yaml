name: a new site of ten peers, two of them exposed, lacks 20,000
away: 20000
others: 29
geography: { regions: 3, exposed: 2 }
watchedS: 120
most: { copiesBetweenRegions: 1.1, missing: 0 }
