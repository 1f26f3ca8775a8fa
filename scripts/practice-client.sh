#!/usr/bin/env bash
# The application of docs/tutorial.md. It reads keys and a service, and writes a key, at each address in turn until it is stopped.
# It prints the requests that fail.
for ((n = 0; ; n++)); do
  for address in "$@"; do
    ask() { curl -fsS -m 20 --cacert consul-agent-ca.pem -H "X-Consul-Token: $(cat app.token)" "$@" >/dev/null; }
    ask -X PUT -d "$n" "$address/v1/kv/app/counter"
    ask "$address/v1/kv/app/{counter,greeting}" "$address/v1/kv/app/settings/[1-5]" "$address/v1/health/service/web?passing"
    sleep 0.1
  done
done
