# An application beside each peer. It speaks to its own peer on 127.0.0.1:7451; the peer starts before it and stops
# after it. Here the application is the peer's own command line, which prints every transaction of the network:
#
#   kubectl apply -f application.yaml
#   kubectl logs -f application-peers-1 -c application &
#   kubectl exec application-peers-0 -c application -- sorcha-peer submit --text hello
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: application
spec:
  replicas: 3
  podTemplate:
    metadata:
      labels:
        example.org/application: tail
    spec:
      containers:
      - name: application
        image: sorcha-peer:0.5.0
        args: [tail, --from, earliest]
        resources:
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:    # what the `restricted` Pod Security standard asks of every container
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
