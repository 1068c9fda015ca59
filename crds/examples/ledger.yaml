# A network that the Deployment `web` in the namespace `shop` uses. docs/start/kubernetes.md connects the two.
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: ledger
spec:
  replicas: 3
  applications:
  - name: shop
    serviceAccount: {namespace: shop, name: web}
    write: [orders]
    read: [orders, invoices, "news-*"]
