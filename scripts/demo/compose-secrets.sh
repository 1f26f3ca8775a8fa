#!/bin/sh
# The service `secrets` of docker-compose.yml. In its working directory it makes what an operator would make for the files of
# deploy/fleet: a gossip key, a CA, a certificate for the gateways, and two tokens. Consul's container runs as another user, so all
# may read them.
set -eu
if [ -n "${GOSSIP_KEY:-}" ] || [ ! -s gossip.json ]; then
  key=${GOSSIP_KEY:-$(grapevine keygen)}
  echo "{ \"encrypt\": \"$key\" }" >gossip.json
fi
[ ! -e consul.json ] || exit 0
rm -rf tls && mkdir tls && cd tls
grapevine tls ca create
grapevine tls cert create -server $(printf -- '-additional-dnsname=%s ' "$@")
mv consul-agent-ca.pem ca.pem
mv dc1-server-consul-0.pem server.pem
mv dc1-server-consul-0-key.pem server-key.pem
cd ..
for name in root migration; do node -p 'crypto.randomUUID()' >$name.token; done
root=$(cat root.token)
echo "{ \"acl\": { \"enabled\": true, \"default_policy\": \"deny\", \"tokens\": { \"master\": \"$root\", \"agent\": \"$root\" } } }" >consul.json
chmod -R a+rX .
