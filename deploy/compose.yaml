# One server on this machine: docker compose -f deploy/compose.yaml up --detach
# Python workflows: give deployments and workers one LHC_CODE_KEY, but never the server ("Stored code" in SECURITY.md).
services:
  littlehorse:
    image: littlehorse-engine
    build:
      context: ..
      dockerfile: deploy/Containerfile
    # With the host's network the dashboard is at http://127.0.0.1:8080/, and nothing is reachable from outside.
    network_mode: host
    environment:
      LHS_LISTEN: 127.0.0.1:2023
      LHS_HEALTH: 127.0.0.1:1822
      # In a reboot, Docker stops all containers at once, so the server must wait for the running tasks.
      LHS_DRAIN_SECONDS: "50"
    volumes:
      - data:/data/lh
      # docker compose -f deploy/compose.yaml exec littlehorse lh backups create /backups/NAME
      - backups:/backups
    # Also after a restart of the machine.
    restart: unless-stopped
    # Longer than LHS_DRAIN_SECONDS and the last flush.
    stop_grace_period: 60s
    ulimits:
      nofile: 65536
volumes:
  data:
  backups:
