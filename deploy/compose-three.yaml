# Three servers on this machine, of which one may fail: docker compose -f deploy/compose-three.yaml up --detach
# Clients may use any of them, at ports 2023 to 2025. On three machines: docs/operating/cluster.md.
# Python workflows: give deployments and workers one LHC_CODE_KEY, but never the server ("Stored code" in SECURITY.md).
x-server: &server
  image: littlehorse-engine
  # With the host's network the servers listen on 127.0.0.1 only, and are not reachable from outside.
  network_mode: host
  # Also after a restart of the machine.
  restart: unless-stopped
  # Longer than LHS_DRAIN_SECONDS and the last flush.
  stop_grace_period: 60s
  ulimits:
    nofile: 65536
services:
  first:
    <<: *server
    # Builds the image for all three.
    build:
      context: ..
      dockerfile: deploy/Containerfile
    environment:
      LHS_LISTEN: 127.0.0.1:2023
      LHS_HEALTH: 127.0.0.1:1822
      # A server without data joins those that have data. If all are there and none has any, the first one begins a
      # cluster.
      LHS_SERVERS: 127.0.0.1:2023,127.0.0.1:2024,127.0.0.1:2025
    volumes: [first:/data/lh, backups:/backups]
  second:
    <<: *server
    pull_policy: never
    depends_on: [first]
    environment:
      LHS_LISTEN: 127.0.0.1:2024
      LHS_HEALTH: 127.0.0.1:1823
      LHS_SERVERS: 127.0.0.1:2023,127.0.0.1:2024,127.0.0.1:2025
    volumes: [second:/data/lh, backups:/backups]
  third:
    <<: *server
    pull_policy: never
    depends_on: [first]
    environment:
      LHS_LISTEN: 127.0.0.1:2025
      LHS_HEALTH: 127.0.0.1:1824
      LHS_SERVERS: 127.0.0.1:2023,127.0.0.1:2024,127.0.0.1:2025
    volumes: [third:/data/lh, backups:/backups]
volumes:
  first:
  second:
  third:
  backups:
