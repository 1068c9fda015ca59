# Ten peers under Docker Compose, linked to one another over mutual TLS. From the top of the clone:
#
#   cargo xtask image peer && docker load -i target/images/sorcha-peer.docker.tar
#   docker compose -p sorcha -f e2e/compose.yaml up -d
#   docker compose -p sorcha -f e2e/compose.yaml exec peer-0 /sorcha-peer submit --text hello
#   docker compose -p sorcha -f e2e/compose.yaml exec peer-9 /sorcha-peer tail --count 1
#   docker compose -p sorcha -f e2e/compose.yaml down --volumes
#
# All share a volume of certificates, keys included: good enough to try it out on one machine, and nowhere else.
x-settings: &settings
  SORCHA_NETWORK_ID: compose
  SORCHA_TRUST_DOMAIN: compose.example
  # Any two that run are enough to find the others.
  SORCHA_BOOTSTRAP_ADDRESSES: "peer-0:7450,peer-1:7450"
  SORCHA_LISTEN_ADMIN: "0.0.0.0:7452"

x-peer: &peer
  image: ${SORCHA_PEER_IMAGE:-sorcha-peer:0.5.0}
  # Configured only through environment variables.
  command: [run, --config, /dev/null]
  healthcheck:
    test: [CMD, /sorcha-peer, status]
    interval: 2s
    timeout: 5s
    retries: 15
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 15s
  depends_on:
    certificates:
      condition: service_completed_successfully

services:
  # Issues missing certificates, keeps valid ones and exits. The image's own directory makes the new volume
  # owned by its user.
  certificates:
    image: ${SORCHA_PEER_IMAGE:-sorcha-peer:0.5.0}
    command: [cert, network, --trust-domain, compose.example, --network-id, compose, --out, /var/lib/sorcha,
              peer-0, peer-1, peer-2, peer-3, peer-4, peer-5, peer-6, peer-7, peer-8, peer-9]
    read_only: true
    cap_drop: [ALL]
    volumes: ["certificates:/var/lib/sorcha"]

  peer-0:
    <<: *peer
    hostname: peer-0
    environment: {<<: *settings, SORCHA_NAME: peer-0, SORCHA_TLS_DIRECTORY: /certificates/peer-0, SORCHA_ADVERTISE: "peer-0:7450"}
    volumes: ["certificates:/certificates:ro", "state-0:/var/lib/sorcha"]

  peer-1:
    <<: *peer
    hostname: peer-1
    environment: {<<: *settings, SORCHA_NAME: peer-1, SORCHA_TLS_DIRECTORY: /certificates/peer-1, SORCHA_ADVERTISE: "peer-1:7450"}
    volumes: ["certificates:/certificates:ro", "state-1:/var/lib/sorcha"]

  peer-2:
    <<: *peer
    hostname: peer-2
    environment: {<<: *settings, SORCHA_NAME: peer-2, SORCHA_TLS_DIRECTORY: /certificates/peer-2, SORCHA_ADVERTISE: "peer-2:7450"}
    volumes: ["certificates:/certificates:ro", "state-2:/var/lib/sorcha"]

  peer-3:
    <<: *peer
    hostname: peer-3
    environment: {<<: *settings, SORCHA_NAME: peer-3, SORCHA_TLS_DIRECTORY: /certificates/peer-3, SORCHA_ADVERTISE: "peer-3:7450"}
    volumes: ["certificates:/certificates:ro", "state-3:/var/lib/sorcha"]

  peer-4:
    <<: *peer
    hostname: peer-4
    environment: {<<: *settings, SORCHA_NAME: peer-4, SORCHA_TLS_DIRECTORY: /certificates/peer-4, SORCHA_ADVERTISE: "peer-4:7450"}
    volumes: ["certificates:/certificates:ro", "state-4:/var/lib/sorcha"]

  peer-5:
    <<: *peer
    hostname: peer-5
    environment: {<<: *settings, SORCHA_NAME: peer-5, SORCHA_TLS_DIRECTORY: /certificates/peer-5, SORCHA_ADVERTISE: "peer-5:7450"}
    volumes: ["certificates:/certificates:ro", "state-5:/var/lib/sorcha"]

  peer-6:
    <<: *peer
    hostname: peer-6
    environment: {<<: *settings, SORCHA_NAME: peer-6, SORCHA_TLS_DIRECTORY: /certificates/peer-6, SORCHA_ADVERTISE: "peer-6:7450"}
    volumes: ["certificates:/certificates:ro", "state-6:/var/lib/sorcha"]

  peer-7:
    <<: *peer
    hostname: peer-7
    environment: {<<: *settings, SORCHA_NAME: peer-7, SORCHA_TLS_DIRECTORY: /certificates/peer-7, SORCHA_ADVERTISE: "peer-7:7450"}
    volumes: ["certificates:/certificates:ro", "state-7:/var/lib/sorcha"]

  peer-8:
    <<: *peer
    hostname: peer-8
    environment: {<<: *settings, SORCHA_NAME: peer-8, SORCHA_TLS_DIRECTORY: /certificates/peer-8, SORCHA_ADVERTISE: "peer-8:7450"}
    volumes: ["certificates:/certificates:ro", "state-8:/var/lib/sorcha"]

  peer-9:
    <<: *peer
    hostname: peer-9
    environment: {<<: *settings, SORCHA_NAME: peer-9, SORCHA_TLS_DIRECTORY: /certificates/peer-9, SORCHA_ADVERTISE: "peer-9:7450"}
    volumes: ["certificates:/certificates:ro", "state-9:/var/lib/sorcha"]

volumes:
  certificates:
  state-0:
  state-1:
  state-2:
  state-3:
  state-4:
  state-5:
  state-6:
  state-7:
  state-8:
  state-9:
