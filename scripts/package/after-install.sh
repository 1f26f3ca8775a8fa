#!/bin/sh
# For dpkg and rpm. It starts nothing that does not run already.
set -e

getent group grapevine >/dev/null || groupadd --system grapevine
getent passwd grapevine >/dev/null ||
  useradd --system --gid grapevine --no-create-home --home-dir /var/lib/grapevine --shell /usr/sbin/nologin grapevine
[ -e /etc/grapevine.d ] || install -d -m 0750 -g grapevine /etc/grapevine.d

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

# SIGALRM ends an agent without leaving, so its node keeps its locks.
# The settings are a drop-in, because the unit may be an older copy in /etc, and systemd before 244 has no RestartKillSignal.
# Without ExecStopPost the stand-in consul.service stays active. The job mode keeps units that require the agent running.
restart() (
  case $(systemctl is-active "$1") in active | activating | reloading) ;; *) exit 0 ;; esac
  drop_in=/run/systemd/system/$1.d/zz-grapevine-upgrade.conf
  trap 'rm -f "$drop_in"; systemctl daemon-reload' EXIT
  trap 'exit 1' HUP INT TERM
  # A swapped host's placeholder must keep running.
  if [ "$1" = grapevine.service ]; then mode=mixed; else mode=process; fi
  # A slow ExecStartPre of the site would cost the machine its locks. Its ExecStartPost has run, and is not undone.
  if [ "$1" = consul.service ]; then pre='ExecStartPre= ExecStartPost='; else pre=; fi
  mkdir -p "${drop_in%/*}" &&
    printf '%s\n' '[Service]' KillSignal=SIGALRM RestartKillSignal=SIGALRM "KillMode=$mode" SuccessExitStatus=SIGALRM \
      ExecStopPost= $pre >"$drop_in" &&
    systemctl daemon-reload &&
    systemctl try-restart --job-mode=ignore-requirements "$1"
)

failed() { echo "Grapevine was not restarted after the upgrade: see \"journalctl -u $1\"." >&2; }

# An upgrade. The program loads its files as it needs them, so an old process must not go on with the new files.
case "$1:${2:-}" in
  configure:?* | [2-9]:)
    restart grapevine.service || failed grapevine
    if [ -e /etc/grapevine-finished ]; then
      /opt/grapevine/bin/consul-unit.sh finish && restart consul.service || failed consul
      exit 0
    fi
    # The restart's job mode would skip this unit, which exists only on a swapped host.
    systemctl start grapevine-agent-user.service 2>/dev/null || true
    if ! restart grapevine-agent.service; then
      failed grapevine-agent
      systemctl is-active --quiet grapevine-agent.service || /opt/grapevine/bin/consul-unit.sh stopped || true
    fi
    ;;
esac
