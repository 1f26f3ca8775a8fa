# The token with which Prometheus scrapes the servers.
agent_prefix "" { policy = "read" }
