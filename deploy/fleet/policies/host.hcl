# The token of one application host that runs the service "web". Replace HOST with the host's node name.
node "HOST"       { policy = "write" }
agent "HOST"      { policy = "write" }
session "HOST"    { policy = "write" }
service "web"     { policy = "write" }
node_prefix ""    { policy = "read" }
service_prefix "" { policy = "read" }
