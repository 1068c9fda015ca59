# Only two namespaces, images by digest, and the CRD installed separately.
watchNamespaces: [ledger, trade]
crds:
  install: false
rbac:
  aggregate: false
image:
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
peerImage:
  digest: sha256:fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210
monitoring:
  serviceMonitor: true
