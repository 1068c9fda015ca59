# A network that lets teams declare their own applications, and one such application. The platform team applies the
# first document. The team of the namespace `shop` applies the second, and needs rights in that namespace only.
# See docs/operating/applications.md#let-teams-declare-their-applications.
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: teams
  namespace: platform
spec:
  replicas: 3
  applicationGrants:
  - namespaces: [shop, "team-*"]
    write: ["{namespace}.*"]
    read: ["{namespace}.*", prices]
    submissionsPerSecond: 500
---
apiVersion: sorcha.org/v1alpha1
kind: SorchaApplication
metadata:
  name: web
  namespace: shop
spec:
  network: {namespace: platform, name: teams}
  serviceAccountName: web
  write: [shop.orders]
  read: [prices]
