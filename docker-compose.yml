# A Consul with data, clients at work, and four gateways in two regions: a migration to step through.
#
#   docker compose up --build --detach
#
# The UI is at http://127.0.0.1:8510/ui/migration, and Consul's at http://127.0.0.1:8500. Both ask for the token that
# `docker compose exec eu-1 cat root.token` prints. The steps:
#
#   docker compose exec eu-1 grapevine migrate plan
#   docker compose exec eu-1 grapevine migrate run -to shadow
#   docker compose exec eu-1 grapevine migrate report
#   docker compose exec eu-1 grapevine migrate run -to cutover -evidence 30s -yes
#   docker compose exec eu-1 grapevine migrate finish -yes -from=http://consul:8500
#
# `docker compose logs clients` shows what clients notice, and `docker compose down --volumes` removes everything.
#
# The gateways run the files of deploy/fleet, with TLS and ACLs. It is still for trying things out: the UIs and Consul use plain HTTP,
# and all containers can read all secrets. The gossip key is made at the first start, unless GOSSIP_KEY gives one.

# The service `secrets` builds it for all.
x-image: &image
  image: grapevine:local
  pull_policy: never

x-gateway: &gateway
  <<: *image
  restart: unless-stopped
  working_dir: /etc/grapevine.d
  environment:
    CONSUL_HTTP_TOKEN_FILE: root.token
  depends_on:
    seed:
      condition: service_completed_successfully

# Docker creates a missing working_dir for root. Without nocopy it gives that owner to the empty volume, and `secrets` cannot write.
# With z, SELinux lets containers read a directory of the host.
x-mounts:
  - &secrets secrets:/etc/grapevine.d:ro,nocopy
  - &fleet ./deploy/fleet:/fleet:ro,z
  - &demo ./scripts/demo:/grapevine/demo:ro,z

x-files:
  - &server -config-file=/fleet/server.hcl
  - &migration -config-file=/fleet/migration.hcl
  - &gossip -config-file=/etc/grapevine.d/gossip.json
  - &eu -config-file=/fleet/eu.hcl
  - &us -config-file=/fleet/us.hcl

# What an operator adds to those files. The limits are wide, because all containers share one machine.
x-settings: &settings >-
  -hcl=client_addr = "0.0.0.0"
  ports { http = 8500 }
  retry_join = ["eu-1", "eu-2", "eu-3"]
  migration { source = "http://consul:8500" shadow { percent = 100 } limits { hold = "10s" lag = "30s" } }

# The demo's data and clients. The image's health check is for gateways.
x-script: &script
  <<: *image
  entrypoint: ['node', '/grapevine/demo/compose.ts']
  working_dir: /etc/grapevine.d
  environment:
    NODE_EXTRA_CA_CERTS: tls/ca.pem
  volumes: [*demo, *secrets, *fleet]
  healthcheck:
    disable: true

services:
  # A new volume belongs to the image's user only where the image has a directory of that user.
  secrets:
    build: .
    image: grapevine:local
    environment:
      GOSSIP_KEY: '${GOSSIP_KEY:-}'
    entrypoint: ['sh', '/grapevine/demo/compose-secrets.sh']
    command: ['eu-1', 'eu-2', 'eu-3', 'us-1']
    working_dir: /var/lib/grapevine
    volumes: [*demo, 'secrets:/var/lib/grapevine']
    healthcheck:
      disable: true

  consul:
    image: hashicorp/consul:1.21
    command: agent -server -bootstrap -ui -node=consul -data-dir=/consul/data -client=0.0.0.0 -bind=0.0.0.0 -config-file=/etc/grapevine.d/consul.json
    ports:
      - '127.0.0.1:8500:8500'
    volumes:
      - consul-data:/consul/data
      - *secrets
    depends_on:
      secrets:
        condition: service_completed_successfully
    healthcheck:
      test: ['CMD', 'consul', 'operator', 'raft', 'list-peers', '-token-file=/etc/grapevine.d/root.token']
      interval: 5s
      timeout: 20s
      retries: 24

  seed:
    <<: *script
    command: ['seed', 'http://consul:8500', '/fleet/policies/migration.hcl']
    depends_on:
      consul:
        condition: service_healthy

  # The three servers of region eu found the datacenter together, as a group that survives the loss of one.
  eu-1:
    <<: *gateway
    command: ['agent', '-node=eu-1', *server, *migration, *gossip, *eu, *settings]
    ports:
      - '127.0.0.1:8510:8500'
    volumes: ['eu-1-data:/var/lib/grapevine', *secrets, *fleet]

  eu-2:
    <<: *gateway
    command: ['agent', '-node=eu-2', *server, *migration, *gossip, *eu, *settings]
    ports:
      - '127.0.0.1:8520:8500'
    volumes: ['eu-2-data:/var/lib/grapevine', *secrets, *fleet]

  eu-3:
    <<: *gateway
    command: ['agent', '-node=eu-3', *server, *migration, *gossip, *eu, *settings]
    ports:
      - '127.0.0.1:8530:8500'
    volumes: ['eu-3-data:/var/lib/grapevine', *secrets, *fleet]

  us-1:
    <<: *gateway
    command: ['agent', '-node=us-1', *server, *migration, *gossip, *us, *settings]
    ports:
      - '127.0.0.1:8540:8500'
    volumes: ['us-1-data:/var/lib/grapevine', *secrets, *fleet]

  clients:
    <<: *script
    command: ['work', 'https://eu-1:8501', 'https://eu-2:8501', 'https://eu-3:8501', 'https://us-1:8501']
    init: true
    restart: unless-stopped
    depends_on:
      seed:
        condition: service_completed_successfully
      eu-1:
        condition: service_healthy

volumes:
  consul-data:
  eu-1-data:
  eu-2-data:
  eu-3-data:
  us-1-data:
  secrets:
