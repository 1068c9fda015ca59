# Three peers with a private register, backed up to a bucket every minute (docs/operating/backup.md).
#
#   kubectl create secret generic bucket --from-literal AWS_ACCESS_KEY_ID=... --from-literal AWS_SECRET_ACCESS_KEY=...
#   sorcha-peer backup key > backup.key        # keep a copy outside the cluster
#   kubectl create secret generic backup-key --from-file backup.key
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
    keySecret: backup-key
    every: 1m
    # restore: {}           # after the network was lost: restore from the same place first
