#!/usr/bin/env bash
# Starts the Consul of docs/tutorial.md in the working directory: a server with TLS and ACLs, some keys, and one application host
# with Consul's client agent. It leaves the CA, root.token, app.token and consul.pid there. `grapevine` must be on the PATH.
set -euo pipefail
scripts=$(dirname "$(realpath "$0")")
policies=$scripts/../deploy/fleet/policies
consul=$("$scripts/real-consul.sh")
server=127.0.10.1 host=127.0.10.2
[ ! -e consul ] || { echo "$PWD has a Consul already: use an empty directory" >&2 && exit 1; }
mkdir consul web-1

grapevine tls ca create >/dev/null
(cd consul && grapevine tls cert create -server -ca=../consul-agent-ca.pem -key=../consul-agent-ca-key.pem \
  -additional-ipaddress=$server >/dev/null)
cat /proc/sys/kernel/random/uuid >root.token
common="disable_update_check = true
encrypt = \"$(grapevine keygen)\"
ca_file = \"$PWD/consul-agent-ca.pem\"
verify_outgoing = true"

cat >consul/consul.hcl <<END
$common
node_name = "consul-1"
server = true
bootstrap = true
bind_addr = "$server"
client_addr = "$server"
data_dir = "$PWD/consul/data"
cert_file = "$PWD/consul/dc1-server-consul-0.pem"
key_file = "$PWD/consul/dc1-server-consul-0-key.pem"
performance { raft_multiplier = 2 }
ports { http = -1  https = 8501 }
acl {
  enabled = true
  default_policy = "deny"
  tokens { master = "$(cat root.token)"  agent = "$(cat root.token)" }
}
END
"$consul" agent -config-dir=consul >consul.log 2>&1 &
echo $! >consul.pid

export CONSUL_HTTP_ADDR=https://$server:8501 CONSUL_CACERT=$PWD/consul-agent-ca.pem CONSUL_HTTP_TOKEN_FILE=$PWD/root.token
unset CONSUL_HTTP_TOKEN GRAPEVINE_HTTP_ADDR
soon() {
  for _ in $(seq 240); do "$@" >/dev/null 2>&1 && return || sleep 0.5; done
  echo "Consul did not start: see consul.log and web-1.log" >&2 && exit 1
}
soon "$consul" kv put app/greeting hello
for n in 1 2 3 4 5; do "$consul" kv put "app/settings/$n" "$n" >/dev/null; done

# token NAME RULES prints the secret of a new token.
token() {
  "$consul" acl policy create -name="$1" -rules="$2" >/dev/null
  "$consul" acl token create -policy-name="$1" | awk '/^SecretID/ { print $2 }'
}
token app "$(cat "$policies/app.hcl")" >app.token
host_token=$(token web-1 "$(sed s/HOST/web-1/ "$policies/host.hcl")")

cat >web-1/consul.hcl <<END
$common
node_name = "web-1"
bind_addr = "$host"
client_addr = "$host"
data_dir = "$PWD/web-1/data"
retry_join = ["$server"]
acl {
  enabled = true
  default_policy = "deny"
  tokens { agent = "$host_token" }
}
service { name = "web"  port = 80  token = "$host_token" }
END
"$consul" agent -config-dir=web-1 >web-1.log 2>&1 &
echo $! >web-1.pid
has_web() { "$consul" catalog services | grep -qx web; }
soon has_web
echo "Consul runs at $CONSUL_HTTP_ADDR, and the agent of the host web-1 at http://$host:8500."
