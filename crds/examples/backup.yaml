# Three peers with a private register, backed up to a bucket every minute (docs/operating/backup-kubernetes.md).
#
#   kubectl create secret generic bucket --from-literal AWS_ACCESS_KEY_ID=... --from-literal AWS_SECRET_ACCESS_KEY=...
#   kubectl apply -f backup.yaml
#   kubectl wait spn/backup --for condition=BackedUp --timeout 5m
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: backup
spec:
  replicas: 3
  registers:
  - name: customers
    members: [backup-peers-*]
  backup:
    to: s3://bucket/ledger
    credentialsSecret: bucket
    every: 1m
    # restore: {}           # in a new network: restore from the same place first
