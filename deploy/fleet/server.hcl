# Every server of the fleet. Relative paths start at the working directory, which the systemd unit sets to
# /etc/grapevine.d. Addresses and secrets go into a file of your own: see docs/install.md.

server   = true
data_dir = "/var/lib/grapevine"

# Servers that start together often miss each other once. With this interval they meet soon.
retry_interval = "2s"

# Clients and light agents use HTTPS only, because tokens travel on these connections.
ports {
  http  = -1
  https = 8501
}
tls {
  defaults {
    ca_file   = "tls/ca.pem"
    cert_file = "tls/server.pem"
    key_file  = "tls/server-key.pem"
  }
}

acl {
  enabled                  = true
  default_policy           = "deny"
  enable_token_persistence = true
}

# All clients behind a load balancer have the balancer's address.
limits {
  http_max_conns_per_client = 5000
}

# For deploy/prometheus. Reading the metrics requires a token.
telemetry {
  prometheus_retention_time = "60s"
  disable_hostname          = true
}

ui_config {
  enabled = true
}
