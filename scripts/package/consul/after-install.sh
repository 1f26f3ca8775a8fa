#!/bin/sh
# As HashiCorp's package, it starts nothing.
set -e

for directory in /etc/consul.d /opt/consul; do
  [ -e $directory ] || install -d -m 0750 -o consul -g consul $directory
done
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true
