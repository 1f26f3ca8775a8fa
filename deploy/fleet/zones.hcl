# Every server of a datacenter with two regions. Each region's group writes the keys below its prefix, also while the
# link between the regions is down.

grapevine {
  zones = [
    { prefix = "eu/" region = "eu" group = true },
    { prefix = "us/" region = "us" group = true },
  ]
}
