# Every server of a datacenter with two regions. Each region's group writes the keys below its prefix, also while the
# link between the regions is down.

grapevine {
  # Service discovery and /v1/status/leader do not depend on the other region.
  regional = true

  zones = [
    { prefix = "eu/" region = "eu" group = true },
    { prefix = "us/" region = "us" group = true },
  ]
}
