# Every server. A job that writes without end then fills only its own prefix. Keep the sum well below
# the smallest disk: see docs/incidents.md.

grapevine {
  quotas = [
    { prefix = "eu/" max_bytes = "1GiB" },
    { prefix = "us/" max_bytes = "1GiB" },
  ]
}
