#!/bin/sh
# For dpkg and rpm, which also call it in an upgrade.
case "$1" in remove | 0) ;; *) exit 0 ;; esac

if [ -L /etc/systemd/system/consul.service.wants/grapevine-agent.service ]; then
  echo 'This host was swapped, and now has no agent. To return to Consul, install Grapevine again and undo the swap.' >&2
fi
for unit in /opt/grapevine/deploy/systemd/*; do
  [ ! -d /run/systemd/system ] || systemctl stop "${unit##*/}"
  ! command -v systemctl >/dev/null || systemctl --quiet disable "${unit##*/}"
done
# The generator stays, so that consul.service never starts Consul with data from before the migration.
if [ -e /etc/grapevine-finished ]; then
  [ ! -d /run/systemd/system ] || systemctl stop consul.service
  echo 'This machine now has no agent. Install Grapevine again, and start consul.service. Its data is kept.' >&2
  exit 0
fi
# Without the stand-in, a boot would start Consul twice, or with data from before the migration.
if [ -e /etc/systemd/system/grapevine-consul.service ]; then
  echo 'This server was swapped, and now serves no client. Install Grapevine again, and start grapevine-agent. Its data is kept.' >&2
  exit 0
fi
rm -f /run/systemd/system.control/consul.service /etc/systemd/system/grapevine-agent.service.d/consul-runtime-directory.conf
rm -f /etc/systemd/system/grapevine-agent.service.d/consul-settings
rm -f /etc/systemd/system-generators/grapevine-consul /etc/sysusers.d/grapevine-consul.conf /var/lib/grapevine-consul/user.conf
echo "Grapevine's configuration, its data and the user grapevine are kept."
