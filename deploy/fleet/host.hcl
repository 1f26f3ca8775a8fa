# The light agent of an application host. Your own file adds grapevine.gateways, the HTTPS addresses of the region's
# servers, and the host's tokens. A host that ran Consul's agent keeps Consul's files instead: see `grapevine swap`.

data_dir = "/var/lib/grapevine"

tls {
  defaults {
    ca_file = "tls/ca.pem"
  }
}

acl {
  enabled        = true
  default_policy = "deny"
}
