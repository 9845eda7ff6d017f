# Deploys your program, and runs its workers. Start the server of compose.yaml first. Create the key once, and keep it:
#   echo "LHC_CODE_KEY=$(openssl rand -hex 32)" >> deploy/.env
# Then, for each release: docker compose -f deploy/compose-workers.yaml up --detach
# Replace the image, which contains your program and this package, and the module `shop`. Add the LHC_ settings with
# which they log in to deploy/.env. The server must never get the key ("Stored code" in SECURITY.md).
# It belongs to the same project as compose.yaml, so that `docker compose stop` stops the workers before their server.
include: [compose.yaml]
services:
  deploy: &program
    image: registry.example.com/shop
    # An image that is built FROM littlehorse-engine would start a server.
    entrypoint: []
    command: [lh, deploy, shop]
    network_mode: host
    depends_on: [littlehorse]
    env_file: .env
    environment:
      LHC_API_HOST: 127.0.0.1
      LHC_CODE_KEY: ${LHC_CODE_KEY:?create it as the top of this file says}
  workers:
    <<: *program
    command: [lh, work, shop]
    # They do not start if the release would break open runs.
    depends_on:
      deploy:
        condition: service_completed_successfully
      littlehorse:
        condition: service_started
    restart: unless-stopped
    # Longer than the timeout of a task without retries, plus five minutes for a server that is down.
    stop_grace_period: 400s
