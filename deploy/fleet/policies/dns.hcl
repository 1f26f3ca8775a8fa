# The token for DNS queries, which carry no token of their own.
node_prefix ""    { policy = "read" }
service_prefix "" { policy = "read" }
query_prefix ""   { policy = "read" }
