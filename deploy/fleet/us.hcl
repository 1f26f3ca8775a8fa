# The three servers of a second region. They join the datacenter of eu.hcl, and zones.hcl makes them a group.

grapevine {
  region = "us"
}
