# Every server, while Consul is migrated. Your own file adds migration.source, the addresses of Consul's servers.

migration {
  ca_file    = "tls/ca.pem"
  token_file = "migration.token" # a token of Consul with policies/migration.hcl
}
