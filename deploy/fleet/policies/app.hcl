# An application that writes keys, holds locks and registers services, as Patroni and Vault do. Narrow the prefixes.
key_prefix ""     { policy = "write" }
session_prefix "" { policy = "write" }
service_prefix "" { policy = "write" }
node_prefix ""    { policy = "read" }
agent_prefix ""   { policy = "read" }
