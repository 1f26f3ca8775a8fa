# A Consul with data, clients at work, and four gateways in two regions: a migration to step through.
#
#   docker compose up --build --detach
#
# The UI is at http://127.0.0.1:8510/ui/migration, and Consul's at http://127.0.0.1:8500. The steps:
#
#   docker compose exec eu-1 grapevine migrate plan
#   docker compose exec eu-1 grapevine migrate run -to shadow
#   docker compose exec eu-1 grapevine migrate report
#   docker compose exec eu-1 grapevine migrate run -to cutover -evidence 30s -yes
#   docker compose exec eu-1 grapevine migrate finish -yes
#
# `docker compose logs clients` shows what clients notice, and `docker compose down --volumes` removes everything.
#
# It is for trying things out: there are no ACLs, and gossip is encrypted only if you set GOSSIP_KEY (see .env.example).

x-image: &image
  build: .
  image: grapevine:local

x-gateway: &gateway
  <<: *image
  restart: unless-stopped
  depends_on:
    consul:
      condition: service_healthy

x-settings: &settings >-
  -hcl=datacenter = "dc1"
  data_dir = "/var/lib/grapevine"
  client_addr = "0.0.0.0"
  encrypt = "${GOSSIP_KEY:-}"
  retry_join = ["eu-1", "eu-2", "eu-3"]
  retry_interval = "2s"
  ui_config { enabled = true }
  grapevine { allow_plaintext_gossip = true }
  migration { source = "http://consul:8500" shadow { percent = 100 } limits { hold = "10s" } }

# The demo's data and clients. The image's health check is for gateways.
x-script: &script
  <<: *image
  entrypoint: ['node', 'demo/compose.ts']
  volumes:
    - ./scripts/demo:/grapevine/demo:ro
  healthcheck:
    disable: true

services:
  consul:
    image: hashicorp/consul:1.21
    command: agent -server -bootstrap -ui -node=consul -data-dir=/consul/data -client=0.0.0.0 -bind=0.0.0.0
    ports:
      - '127.0.0.1:8500:8500'
    volumes:
      - consul-data:/consul/data
    healthcheck:
      test: ['CMD', 'consul', 'operator', 'raft', 'list-peers']
      interval: 5s
      timeout: 3s
      retries: 12

  seed:
    <<: *script
    command: ['seed', 'http://consul:8500']
    depends_on:
      consul:
        condition: service_healthy

  # The three servers of region eu found the datacenter together, as a group that survives the loss of one.
  eu-1:
    <<: *gateway
    command: ['agent', '-server', '-bootstrap-expect=3', '-node=eu-1', '-region=eu', *settings]
    ports:
      - '127.0.0.1:8510:8500'
    volumes:
      - eu-1-data:/var/lib/grapevine

  eu-2:
    <<: *gateway
    command: ['agent', '-server', '-bootstrap-expect=3', '-node=eu-2', '-region=eu', *settings]
    ports:
      - '127.0.0.1:8520:8500'
    volumes:
      - eu-2-data:/var/lib/grapevine

  eu-3:
    <<: *gateway
    command: ['agent', '-server', '-bootstrap-expect=3', '-node=eu-3', '-region=eu', *settings]
    ports:
      - '127.0.0.1:8530:8500'
    volumes:
      - eu-3-data:/var/lib/grapevine

  us-1:
    <<: *gateway
    command: ['agent', '-node=us-1', '-region=us', *settings]
    ports:
      - '127.0.0.1:8540:8500'
    volumes:
      - us-1-data:/var/lib/grapevine

  clients:
    <<: *script
    command: ['work', 'http://eu-1:8500', 'http://eu-2:8500', 'http://eu-3:8500', 'http://us-1:8500']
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
