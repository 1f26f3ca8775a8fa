#!/bin/sh
# Runs Grapevine on the Node of its package. Through a link named `consul` it prints and exits as Consul does.
self=$(readlink -f "$0")
root=${self%/bin/*}
if [ "${0##*/}" = consul ]; then entry=consul; else entry=grapevine.js; fi
exec "$root/node/bin/node" "$root/dist/bin/$entry" "$@"
