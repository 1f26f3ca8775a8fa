# The three servers of a second datacenter, in place of us.hcl and zones.hcl. They have keys and services of their own,
# and need retry_join_wan with the servers of dc1.

datacenter         = "dc2"
primary_datacenter = "dc1"
bootstrap_expect   = 3
retry_interval_wan = "2s"

grapevine {
  region = "us"
}
