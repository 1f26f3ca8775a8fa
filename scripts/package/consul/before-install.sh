#!/bin/sh
# Of the package consul, which replaces HashiCorp's as an upgrade. For dpkg and rpm.
set -e

if [ ! -e /etc/grapevine-finished ]; then
  echo 'Nothing was changed. This package replaces Consul: first run "sudo grapevine swap -finish" on this machine.' >&2
  exit 1
fi
getent group consul >/dev/null || groupadd --system consul
getent passwd consul >/dev/null || useradd --system --gid consul --no-create-home --shell /usr/sbin/nologin consul

# The unit of the package that is replaced may have other flags than ours.
[ ! -L /usr/bin/consul ] && [ ! -e /etc/systemd/system/consul.service ] || exit 0
for unit in /usr/lib/systemd/system/consul.service /lib/systemd/system/consul.service; do
  [ ! -e $unit ] || exec cp $unit /etc/systemd/system/consul.service
done
