# A resource of each kind that the gateways serve. Lists are out of order on purpose.
terraform {
  required_providers {
    consul = { source = "registry.terraform.io/hashicorp/consul" }
  }
}

variable "round" { type = number }
variable "public_key" { type = string }
# Consul 1.8 refuses fields that the provider sends with each check and each prepared query, and sorts node identities.
variable "is_current" { type = bool }

resource "consul_keys" "app" {
  key {
    path   = "tofu/one/ünï code"
    value  = "round ${var.round}"
    flags  = 7
    delete = true
  }
}

resource "consul_key_prefix" "app" {
  path_prefix = "tofu/tree/"
  subkeys     = { "b" = "${var.round}", "a/c" = "" }
}

resource "consul_node" "db" {
  name    = "Ext-db"
  address = "192.0.2.${var.round}"
  meta    = { rack = "r${var.round}" }
}

resource "consul_service" "db" {
  count = var.is_current ? 1 : 0

  name = "ext-db"
  node = consul_node.db.name
  port = 5000 + var.round
  tags = ["z", "a"]
  meta = { b = "2", a = "1" }
  check {
    check_id                          = "ext-db:http"
    name                              = "responds"
    status                            = "passing"
    http                              = "http://192.0.2.1/health"
    interval                          = "5s"
    timeout                           = "1s"
    deregister_critical_service_after = "30s"
    header {
      name  = "X-Two"
      value = ["z", "a"]
    }
  }
}

resource "consul_prepared_query" "db" {
  count = var.is_current ? 1 : 0

  name         = "ext-db"
  service      = "ext-db"
  stored_token = data.consul_acl_token_secret_id.app.secret_id
  tags         = ["z", "!b"]
  only_passing = true
  failover {
    nearest_n   = var.round
    datacenters = ["z", "a"]
  }
  dns { ttl = "30s" }
}

resource "consul_acl_policy" "each" {
  for_each    = toset(["Z_policy", "a-policy", "attached"])
  name        = each.key
  description = "round ${var.round}, \"quoted\" <&>"
  datacenters = ["z", "dc1"]
  rules       = "service_prefix \"\" { policy = \"read\" }"
}

resource "consul_acl_role" "app" {
  name        = "Z_role"
  description = "round ${var.round}"
  policies    = [consul_acl_policy.each["Z_policy"].id, consul_acl_policy.each["a-policy"].id]
  service_identities {
    service_name = "web"
    datacenters  = ["dc1"]
  }
  dynamic "node_identities" {
    for_each = var.is_current ? ["web2", "web1"] : ["web1", "web2"]
    content {
      node_name  = node_identities.value
      datacenter = "dc1"
    }
  }
}

resource "consul_acl_token" "app" {
  description = "round ${var.round}"
  policies    = [consul_acl_policy.each["Z_policy"].name, consul_acl_policy.each["a-policy"].name]
  roles       = [consul_acl_role.app.name]
  dynamic "node_identities" {
    for_each = var.is_current ? ["web2", "web1"] : ["web1", "web2"]
    content {
      node_name  = node_identities.value
      datacenter = "dc1"
    }
  }
}

data "consul_acl_token_secret_id" "app" { accessor_id = consul_acl_token.bare.id }

resource "consul_acl_token" "bare" {
  lifecycle { ignore_changes = [policies, roles] }
}

resource "consul_acl_token_policy_attachment" "bare" {
  token_id = consul_acl_token.bare.id
  policy   = consul_acl_policy.each["attached"].name
}

resource "consul_acl_token_role_attachment" "bare" {
  token_id   = consul_acl_token.bare.id
  role       = consul_acl_role.app.name
  depends_on = [consul_acl_token_policy_attachment.bare]
}

resource "consul_acl_role" "bare" {
  name = "bare"
  lifecycle { ignore_changes = [policies] }
}

resource "consul_acl_role_policy_attachment" "bare" {
  role_id = consul_acl_role.bare.id
  policy  = consul_acl_policy.each["attached"].name
}

resource "consul_acl_auth_method" "jwt" {
  name          = "Z_method"
  type          = "jwt"
  description   = "round ${var.round}"
  max_token_ttl = "5m"
  config_json = jsonencode({
    JWTValidationPubKeys = [var.public_key]
    BoundAudiences       = ["z", "a"]
    ClaimMappings        = { sub = "name" }
  })
}

resource "consul_acl_binding_rule" "jwt" {
  auth_method = consul_acl_auth_method.jwt.name
  description = "round ${var.round}"
  selector    = "value.name != \"x\""
  bind_type   = "service"
  bind_name   = "$${value.name}"
}

# As in the servers' files.
resource "consul_autopilot_config" "site" { server_stabilization_time = "1s" }

data "consul_acl_policy" "by_name" { name = consul_acl_policy.each["Z_policy"].name }
data "consul_acl_role" "by_name" { name = consul_acl_role.app.name }
