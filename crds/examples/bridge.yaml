# A peer with a bridge to the Sorcha installation in the same namespace (docs/guides/sorcha.md). Sorcha's services find the
# bridge as `peer-service`, the name of Sorcha's own Peer Service, which it replaces:
#
#   kubectl create secret generic sorcha-bridge --from-file=client-secret    # the secret of Sorcha's client `service-peer`
#   kubectl apply -f bridge.yaml
#   kubectl create service clusterip peer-service --tcp=5000:5000 --tcp=8080:8080
#   kubectl set selector service peer-service example.org/bridge=sorcha
#   kubectl exec bridge-peers-0 -c bridge -- /sorcha-bridge status
#
# Send every submission to the bridge, or a copy's own validator seals it and the register forks. Use the names of your Deployments:
#
#   kubectl set env deployment/register-service deployment/blueprint-service deployment/tenant-service \
#     ServiceClients__ValidatorService__Address=http://peer-service:8080
#   kubectl set env deployment/api-gateway \
#     ReverseProxy__Routes__submit__ClusterId=peer-cluster \
#     ReverseProxy__Routes__submit__Match__Path=/api/validator/transactions/validate \
#     ReverseProxy__Routes__submit__AuthorizationPolicy=RequireAuthenticated \
#     ReverseProxy__Routes__submit__Transforms__0__PathSet=/api/v1/transactions/validate
#
# Installations elsewhere join this network: docs/operating/certificates.md.
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: bridge
spec:
  replicas: 1
  networkPolicy:
    openContainerPorts: false    # the policy below decides
  podTemplate:
    metadata:
      labels:
        example.org/bridge: sorcha
    spec:
      containers:
      - name: bridge
        image: sorcha-bridge:0.5.0
        env:
        - name: SORCHA_BRIDGE_SHARE_WITH
          value: 0f6d2c1e8b5a4d3f9e7c6b5a49382716=spiffe://partner.example/bridge/berlin
        - name: SORCHA_BRIDGE_STATE_DIRECTORY
          value: /var/lib/sorcha/bridge
        - name: SORCHA_BRIDGE_SERVICES_REDIS
          value: redis:6379
        - name: SORCHA_BRIDGE_SERVICES_CLIENT_SECRET
          valueFrom:
            secretKeyRef: {name: sorcha-bridge, key: client-secret}
        volumeMounts:
        # A directory of the peer's volume, so that a replaced pod still knows which registers are copies.
        - {name: state, subPath: bridge, mountPath: /var/lib/sorcha/bridge}
        ports:
        - {name: sorcha-grpc, containerPort: 5000}
        - {name: sorcha-http, containerPort: 8080}
        resources:
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
---
# Only the pods of this namespace reach the bridge.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: peer-service
spec:
  podSelector:
    matchLabels: {example.org/bridge: sorcha}
  ingress:
  - from: [{podSelector: {}}]
    ports: [{port: 5000}, {port: 8080}]
