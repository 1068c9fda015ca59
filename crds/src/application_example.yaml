# Every field of a SorchaApplication. The field reference takes its examples from here.
apiVersion: sorcha.org/v1alpha1
kind: SorchaApplication
metadata:
  name: web
  namespace: shop
spec:
  network: {namespace: platform, name: ledger}
  serviceAccountName: web
  write: [shop.orders]
  writePrivate: [ledger.example/payments]
  read: [prices, "shop.*"]
  submissionsPerSecond: 100
  pool: large
