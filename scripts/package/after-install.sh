#!/bin/sh
# For dpkg and rpm. It starts nothing that does not run already.
set -e

getent group grapevine >/dev/null || groupadd --system grapevine
getent passwd grapevine >/dev/null ||
  useradd --system --gid grapevine --no-create-home --home-dir /var/lib/grapevine --shell /usr/sbin/nologin grapevine
[ -e /etc/grapevine.d ] || install -d -m 0750 -g grapevine /etc/grapevine.d

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
# An upgrade. The program loads its files as it needs them, so an old process must not go on with the new files.
case "$1:${2:-}" in
  configure:?* | [2-9]:)
    systemctl try-restart grapevine.service grapevine-agent.service ||
      echo 'Grapevine did not start after the upgrade: see "journalctl -u grapevine -u grapevine-agent".' >&2
    ;;
esac
