# The three servers of the first region. They found the datacenter together, and become the group that owns all keys
# outside other zones, and the ACLs.

bootstrap_expect = 3

grapevine {
  region = "eu"
}
