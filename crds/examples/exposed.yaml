# Peers that are reached from outside the cluster: each has a load balancer and a name of its own, and advertises
# that name beside the one in the cluster. Other networks and laptops join via any of them (bootstrap.addresses).
# A remote peer must present a certificate that the network trusts.
#
#   kubectl apply -f exposed.yaml
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: exposed
spec:
  replicas: 3
  expose:
    type: LoadBalancer
    address: peer-{ordinal}.ledger.example:7450
    annotations:            # external-dns makes the names; without it, make them by hand
      external-dns.alpha.kubernetes.io/hostname: peer-{ordinal}.ledger.example
  pools:
  - name: edge              # without load balancers: on ports 30010, 30011 of every node
    replicas: 2
    expose:
      type: NodePort
      address: nodes.ledger.example:3001{ordinal}
