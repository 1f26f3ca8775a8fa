# The token that the gateways use at Consul. docs/migration.md says what each rule is for.
key_prefix ""     { policy = "write" }
node_prefix ""    { policy = "write" }
service_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
query_prefix ""   { policy = "write" }
agent_prefix ""   { policy = "read" }
event_prefix ""   { policy = "read" }
operator = "read"
acl      = "read"
