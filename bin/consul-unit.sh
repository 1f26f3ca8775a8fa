#!/bin/sh
# Keeps units that depend on consul.service working on a swapped host. grapevine-agent.service runs it as root.
#
# After a swap, consul.service is a stand-in: it starts the light agent, and is active while that runs. A copy of this file is
# the generator (systemd.generator(7)) that writes the stand-in at every boot and reload, for as long as the link `swapped`
# exists. `systemctl disable grapevine-agent` removes that link, and Consul's own unit counts again. Its files never change.
#
# An alias would not do. Consul's drop-ins would apply to the light agent, and Consul's package would stop and disable the
# light agent when it is removed.
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
umask 022

agent=grapevine-agent.service
swapped=/etc/systemd/system/consul.service.wants/$agent
generator=/etc/systemd/system-generators/grapevine-consul
users=/etc/sysusers.d/grapevine-consul.conf
bound=/run/grapevine-bound-units

consul() { systemctl show --value --property="$1" consul.service; }
stand_in_runs() { grep -qsx sleep "/proc/$(consul MainPID)/comm"; }

# replace FILE MODE: writes standard input. Neither a crash nor a full disk leaves half a file.
replace() {
  mkdir -p "${1%/*}" && cat >"$1~" && chmod "$2" "$1~" && sync "$1~" && mv "$1~" "$1"
}

# Units in the directory $1 win over those in /etc.
generate() {
  [ -L $swapped ] || return 0
  cd "$1"
  mkdir -p consul.service.d $agent.d
  # No here-document: at boot the shell may have no place for its temporary file.
  echo "[Unit]
Description=Stand-in for Consul's agent: manage $agent instead
SourcePath=$generator
Wants=$agent
After=$agent
# Consul's package stops this unit when it is removed, which would stop every unit that requires it.
RefuseManualStop=yes
StartLimitIntervalSec=0

[Service]
ExecStartPre=/bin/systemctl is-active --quiet $agent
ExecStart=/bin/sleep infinity
ExecReload=/bin/systemctl reload $agent" >consul.service
  for file in /etc/systemd/system/consul.service.d/*.conf /run/systemd/system/consul.service.d/*.conf \
    /usr/local/lib/systemd/system/consul.service.d/*.conf /usr/lib/systemd/system/consul.service.d/*.conf \
    /lib/systemd/system/consul.service.d/*.conf; do
    [ ! -e "$file" ] || echo "# Hides $file." >"consul.service.d/${file##*/}"
  done

  echo "[Unit]
Description=Restore the user consul, which Consul's package deletes when it is removed
ConditionPathExists=$users
StartLimitIntervalSec=0

[Service]
Type=oneshot
ExecStart=/bin/systemd-sysusers $users" >grapevine-agent-user.service
  echo "[Unit]
Wants=grapevine-agent-user.service
After=grapevine-agent-user.service" >$agent.d/grapevine-consul.conf
}

# Units with BindsTo=consul.service stop when an agent ends. Those that run now are started again with the light agent.
note_bound_units() {
  for unit in $(consul BoundBy); do
    case $(systemctl is-active "$unit") in active | activating) echo "$unit" ;; esac
  done >$bound
}

starting() {
  [ ! -L $swapped ] || return 0
  # As After=consul.service, which would make a cycle with the stand-in.
  while consul Job | grep -q '^[1-9]'; do sleep 0.5; done
  note_bound_units
}

# Every step can be repeated, so the next start completes what a crash has interrupted.
started() {
  if uid=$(id -u consul 2>/dev/null) && gid=$(getent group consul | cut -d: -f3 | grep .); then
    printf 'g consul %s\nu consul %s\n' "$gid" "$uid" | replace $users 644 || echo "cannot write $users" >&2
  fi
  if [ ! -L $swapped ] || ! cmp -s "$0" $generator || [ "$(consul SourcePath)" != $generator ]; then
    systemctl --quiet --no-reload enable $agent
    systemctl --quiet --no-reload disable consul.service || true
    replace $generator 755 <"$0"
    mkdir -p "${swapped%/*}"
    ln -sf "$(systemctl show --value --property=FragmentPath $agent)" $swapped
    sync "${generator%/*}" "${swapped%/*}"
    systemctl daemon-reload
  fi
  if [ "$(consul SourcePath)" != $generator ]; then
    echo "systemd did not run $generator, so units that depend on consul.service would start Consul's agent again" >&2
    exit 1
  fi
  # Consul's agent closes its ports shortly before it ends.
  for _ in $(seq 100); do
    if [ "$(consul MainPID)" = 0 ] || stand_in_runs; then break; fi
    sleep 0.2
  done
  for unit in consul.service $(cat $bound 2>/dev/null); do systemctl --no-block start "$unit"; done
  rm -f $bound
}

# By a signal: `systemctl stop` would also stop the units that require consul.service.
stopped() {
  stand_in_runs || return 0
  note_bound_units || true
  systemctl kill consul.service
}

case "${1:-}" in
  starting | started | stopped) "$1" ;;
  /*) generate "${2:-$1}" ;;
  *) echo "usage: $0 starting|started|stopped" >&2 && exit 2 ;;
esac
