# Examples for docs/reference/manifest-fields.md: the fields that cannot be combined with those in ../examples/everything.yaml.
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: alternatives
spec:
  expose:
    address: peer-{ordinal}.ledger.example:443
    gateway:
      name: edge
      namespace: gateways
      sectionName: peers
      sourceRanges: [10.244.0.0/16]
  backup:
    claimName: backups
    unencrypted: true
