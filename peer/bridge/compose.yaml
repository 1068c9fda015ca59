# Puts a bridge and a peer in the place of Sorcha's Peer Service, beside Sorcha's own docker-compose.yml. How to use it:
# docs/guides/sorcha.md. It needs Docker Compose 2.24 or later.
services:
  # The name by which Sorcha's services call it.
  peer-service:
    image: ${SORCHA_BRIDGE_IMAGE:-sorcha-bridge:0.5.0}
    build: !reset null
    command: [run]
    environment: !override
      SORCHA_BRIDGE_PEER_API: unix:/run/sorcha/api.sock
      SORCHA_BRIDGE_STATE_DIRECTORY: /var/lib/sorcha/bridge
      # Passed on if they are set in the shell or in .env.
      SORCHA_BRIDGE_REGISTERS:
      SORCHA_BRIDGE_SHARE_WITH:
      SORCHA_BRIDGE_SHARE_READERS:
      SORCHA_BRIDGE_SHARE_ADVERTISED:
      SORCHA_BRIDGE_SUBSCRIBE:
      # Required. The guide, or the installer of later versions of Sorcha, writes PEER_SERVICE_SECRET to .env.
      SORCHA_BRIDGE_SERVICES_CLIENT_SECRET: ${SORCHA_BRIDGE_SERVICES_CLIENT_SECRET:-${PEER_SERVICE_SECRET:-}}
      SORCHA_BRIDGE_SERVICES_REDIS: ${SORCHA_BRIDGE_SERVICES_REDIS:-redis:6379}
    ports: !reset []
    volumes: !override ["sorcha-bridge:/var/lib/sorcha", "sorcha-peer-socket:/run/sorcha"]
    depends_on: !reset []
    read_only: true
    cap_drop: [ALL]
    healthcheck:
      test: [CMD, /sorcha-bridge, status]
      interval: 5s
      timeout: 5s
      retries: 20

  # Shares only a socket with the bridge, so that either container can restart alone.
  sorcha-peer:
    image: ${SORCHA_PEER_IMAGE:-sorcha-peer:0.5.0}
    command: [run, --config, /var/lib/sorcha/peer.yaml]
    environment:
      SORCHA_LISTEN_API: unix:/run/sorcha/api.sock
      SORCHA_LISTEN_TOKEN_FILE: none
    ports: ["${SORCHA_PEER_PORT:-7450}:7450"]
    volumes: ["sorcha-peer:/var/lib/sorcha", "sorcha-peer-socket:/run/sorcha"]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    stop_grace_period: 15s

  # These submit transactions. The bridge passes on what is not for a copied register.
  register-service:
    environment: {ServiceClients__ValidatorService__Address: "http://peer-service:8080"}
  blueprint-service:
    environment: {ServiceClients__ValidatorService__Address: "http://peer-service:8080"}
  tenant-service:
    environment: {ServiceClients__ValidatorService__Address: "http://peer-service:8080"}

  # Applications submit through the gateway. Without this route, a copy's own validator would seal their transactions.
  api-gateway:
    environment:
      ReverseProxy__Routes__submit__ClusterId: peer-cluster
      ReverseProxy__Routes__submit__Match__Path: /api/validator/transactions/validate
      ReverseProxy__Routes__submit__AuthorizationPolicy: RequireAuthenticated
      ReverseProxy__Routes__submit__Transforms__0__PathSet: /api/v1/transactions/validate

volumes:
  sorcha-bridge:
  sorcha-peer:
  # Owned by the user of both images.
  sorcha-peer-socket:
    driver_opts: {type: tmpfs, device: tmpfs, o: "size=64k,uid=65532,gid=65532,mode=0750"}
