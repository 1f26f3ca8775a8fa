#!/bin/sh
# Keeps units that depend on consul.service working on a swapped host. grapevine-agent.service runs it as root.
#
# After a swap, consul.service is a stand-in: it starts the light agent, and is active while that runs. A copy of this file is
# the generator (systemd.generator(7)) that writes the stand-in at every boot and reload, for as long as the link `swapped`
# exists. `systemctl disable grapevine-agent` removes that link, and Consul's own unit counts again. Its files never change.
#
# An alias would not do. Consul's drop-ins would apply to the light agent, and Consul's package would stop and disable the
# light agent when it is removed.
#
# The package ships this file as a generator too. From then on the agent's unit gets the user, the flags and the other settings
# of Consul's unit, so that no installer's choice is guessed. A swap keeps a copy of them, for when Consul's unit is removed.
#
# On a server, `swap -take-ports` writes grapevine-consul.service, in which Consul runs from then on. That one file also takes the
# place of the link. So after a crash at any point a boot starts exactly one Consul, and only an undo brings its own unit back.
#
# `swap -finish` writes the file `finished`. From then on there is no stand-in: the generator writes a drop-in by which the site's own
# consul.service runs Grapevine, with the user, the flags and the environment that Consul had.
#
# Lists of units and of their files are split into words on purpose.
# shellcheck disable=SC2046
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
umask 022

agent=grapevine-agent.service
swapped=/etc/systemd/system/consul.service.wants/$agent
generator=/etc/systemd/system-generators/grapevine-consul
kept=/var/lib/grapevine-consul
users=$kept/user.conf
bound=/run/grapevine-bound-units
no_restart=/run/systemd/system/consul.service.d/zz-grapevine-swap.conf
first_start=/run/systemd/system/consul.service.d/zz-grapevine-undo.conf
facts=/run/grapevine-consul-unit
behind=grapevine-consul.service
behind_file=/etc/systemd/system/$behind
behind_link=/etc/systemd/system/multi-user.target.wants/$behind
finished=/etc/grapevine-finished
own_file=/etc/grapevine-agent.hcl
stand_in=/run/systemd/system.control/consul.service
directories=/etc/systemd/system/$agent.d/consul-runtime-directory.conf
kept_settings=/etc/systemd/system/$agent.d/consul-settings
derived=$agent.d/00-consul.conf
prepare=grapevine-agent-prepare.service
prepared=/run/grapevine-agent-prepared
complete=grapevine-agent-complete.service
completed=/run/grapevine-agent-completed
running=/run/grapevine-agent-running
unit_path='/etc/systemd/system /run/systemd/system /usr/local/lib/systemd/system /lib/systemd/system /usr/lib/systemd/system'

own() { systemctl show --value --property="$1" $agent; }
consul() { systemctl show --value --property="$1" consul.service; }
is_swapped() { [ -L $swapped ] || [ -e $behind_file ]; }
stand_in_runs() { grep -qsx sleep "/proc/$(consul MainPID)/comm"; }
is_light_agent() { readlink "/proc/$(systemctl show --value --property=MainPID $agent)"/fd/* 2>/dev/null | grep -q '/agent\.db$'; }

# replace FILE MODE: writes standard input. Neither a crash nor a full disk leaves half a file.
replace() {
  mkdir -p "${1%/*}" && cat >"$1~" && chmod "$2" "$1~" && sync "$1~" && mv "$1~" "$1"
}

# The file of this name that systemd reads. A generator cannot ask systemd.
unit_file() {
  for directory in $unit_path; do
    if [ -e "$directory/$1" ]; then echo "$directory/$1" && return; fi
  done
  return 1
}

# Prints files of units with one line for each setting, and with the name that the specifiers have in consul.service.
flatten() {
  for file; do [ "$file" = $no_restart ] || [ "$file" = $first_start ] || { cat "$file" && echo; }; done |
    sed '/^[[:space:]]*[#;]/d' | sed -e :a -e '/\\$/{N;s/\\\n/ /;ba' -e '}' |
    sed 's/^[[:space:]]*//; s/^\([A-Za-z]*\) *= */\1=/; s/%%/\n/g; s/%[pPN]/consul/g; s/%n/consul.service/g; s/\n/%%/g'
}

# The site's consul.service and its drop-ins, and their section [Service].
site_lines() {
  names=$(for directory in $unit_path; do ls "$directory/consul.service.d" 2>/dev/null || true; done | grep '\.conf$' | LC_ALL=C sort -u)
  flatten $(unit_file consul.service) $(for name in $names; do unit_file "consul.service.d/$name" || true; done)
}
site_settings() { site_lines | sed -n '/^\[/h; G; s/^\([A-Za-z]*=.*\)\n\[Service\].*/\1/p'; }
# What Consul's unit starts and waits for, such as the mount of the data directory.
site_order() { site_lines | grep -E '^(After|Wants|Requires|RequiresMountsFor)=.' || true; }

# The section [Service] of Consul's unit, if that runs "PROGRAM agent" as a fixed user. Without a unit, the copy of the swap.
service_settings() {
  # A machine that release 0.7 has swapped has no copy, and keeps the unit's own settings.
  ! is_swapped || [ -e $kept_settings ] || return 1
  if ! fragment=$(unit_file consul.service) || [ ! -s "$fragment" ]; then
    is_swapped && cat $kept_settings
    return
  fi
  lines=$(site_settings)
  if printf '%s\n' "$lines" | grep ^ExecStart= | tail -n 1 | grep -qE '^ExecStart=[^-+!@: ][^ ]* +agent( |$)' &&
    ! printf '%s\n' "$lines" | grep -qiE '^DynamicUser=(1|y|t|on)'; then
    printf '%s\n' "$lines"
  else
    is_swapped && cat $kept_settings
  fi
}

# Filters settings. How the process is started, watched and ended stays ours. So does a higher limit of open files. A log file is
# appended to, because Consul writes it too until the swap.
inherited() {
  sed -E '/^(Exec|Restart|Kill|Timeout|Watchdog|StandardInput|StandardError)[A-Za-z]*=/d; /^LimitNOFILE=[0-9]{1,5}(:[0-9]{1,5})?$/d
    /^(Type|PIDFile|NotifyAccess|RemainAfterExit|SuccessExitStatus|SendSIG[A-Z]*|UnsetEnvironment|MemoryDenyWriteExecute)=/d
    s|^EnvironmentFile=/|EnvironmentFile=-/|; s/^StandardOutput=(file|truncate):/StandardOutput=append:/'
  echo RuntimeDirectoryPreserve=yes
}

names() { sed -n 's/^\([A-Za-z]*\)=..*/\1/p' | LC_ALL=C sort -u; }

# Prints the names of the settings of Consul's unit that do not apply to the agent's.
left_out() {
  fragment=$(unit_file consul.service) || return 0
  cat "$fragment" >/dev/null
  carried=$(
    printf '%s\n' Description Documentation ExecStart WantedBy
    if settings=$(service_settings); then
      printf '%s\n' ExecStartPre ExecStartPost
      { site_order && printf '%s\n' "$settings" | inherited; } | names
    fi
  )
  site_lines | names | grep -vxF "$carried" | paste -sd , - | sed 's/,/, /g'
}

# Writes into the current directory. The files may have secrets of Consul's unit.
derive() (
  settings=$(service_settings) && program=$(sed -n 's/^ExecStart=\([^ ]*\) swap .*/\1/p' "$(unit_file $agent)") && [ -n "$program" ] || exit 0
  of_consul() { printf '%s\n' "$settings"; }
  mkdir -p $agent.d
  umask 077
  {
    printf '%s\n' '# From consul.service.' '[Unit]' "$(site_order)" '[Service]' User= Group= EnvironmentFile=
    of_consul | inherited
    # An empty setting of Consul's unit has reset these.
    grep -E '^(Environment|StateDirectory|CacheDirectory)=' "$(unit_file $agent)"
    # Node compiles to memory. The reason of a refusal must reach the journal.
    printf '%s\n' MemoryDenyWriteExecute=no StandardError=journal StateDirectoryMode=0700 EnvironmentFile=-/etc/default/grapevine-agent ExecStart= \
      "ExecStart=$program swap \$SWAP_FLAGS $(of_consul | sed -n 's/^ExecStart=[^ ]* *agent *//p' | tail -n 1) -config-file=$own_file"
  } >$derived
  is_swapped || exit 0
  # Consul's ExecStartPost runs once in each boot. What it has set up, such as a redirect of DNS, outlasts restarts of the agent.
  if of_consul | grep -q '^ExecStartPost=.'; then
    {
      printf '%s\n' '[Unit]' "Description=ExecStartPost of Consul's unit" "ConditionPathExists=!$completed" "After=$agent" \
        "ConditionPathExists=$running" '[Service]' Type=oneshot RemainAfterExit=yes ExecStart=/bin/true
      of_consul | inherited
      of_consul | grep '^ExecStartPost='
    } >$complete
    printf '%s\n' '[Unit]' "Wants=$complete" >>$derived
  fi
  # So does its ExecStartPre. Beside a running Consul it could do harm, and in a restart it could cost a lock.
  of_consul | grep -q '^ExecStartPre=.' || exit 0
  {
    printf '%s\n' '[Unit]' "Description=ExecStartPre of Consul's unit" "ConditionPathExists=!$prepared" Wants=network-online.target \
      After=network-online.target "$(site_order)" "Before=$agent $behind" '[Service]' Type=oneshot RemainAfterExit=yes ExecStart=/bin/true
    of_consul | inherited
    of_consul | grep '^ExecStartPre='
  } >$prepare
  # As before the swap, nothing starts if it fails. It may mount or check the data directory.
  mkdir -p $behind.d
  printf '%s\n' '[Unit]' "Requires=$prepare" | tee -a $derived >$behind.d/00-prepare.conf
)

is_derived() { own DropInPaths | grep -qF $derived; }
keep_settings() {
  if is_derived && settings=$(service_settings); then (umask 077 && printf '%s\n' "$settings" | replace $kept_settings 600); fi
}

site_setting() { site_settings | sed -n "s/^$1=//p" | tail -n 1; }

# What follows "consul agent" in that unit, unexpanded. It fails for a shell, a script or a container.
site_flags() { site_setting ExecStart | sed -n 's/^[^ ]*consul[^ /]*  *agent\( \|$\)/ /p' | grep .; }

# For a machine whose package of Consul was removed, and for the package that replaces it. $1: a file with the settings.
default_unit() {
  printf '%s\n' '[Unit]' 'Description=Consul agent, run by Grapevine' Wants=network-online.target After=network-online.target '' '[Service]'
  if [ $# = 1 ] && [ -e "$1" ]; then
    cat "$1"
  else
    printf '%s\n' User=consul Group=consul EnvironmentFile=-/etc/consul.d/consul.env 'ExecStart=/usr/bin/consul agent -config-dir=/etc/consul.d' \
      'ExecReload=/bin/kill -HUP $MAINPID' Restart=on-failure RestartSec=2 LimitNOFILE=65536
  fi
  printf '%s\n' '' '[Install]' WantedBy=multi-user.target
}

# grapevine-agent.service says what these settings are for.
generate_finished() {
  rm -f $stand_in
  mkdir -p consul.service.d $agent.d grapevine-snapshot.service.d
  # The flags may be secrets.
  umask 077
  program=/usr/bin/grapevine
  [ -e $program ] || program=/usr/local/bin/grapevine
  if flags=$(site_flags); then
    start="$program swap \$SWAP_FLAGS$flags -config-file=$own_file"
  else
    start="/bin/sh -c 'echo ExecStart of consul.service must be consul agent with its flags. After a change, run systemctl daemon-reload; exit 3'"
  fi
  printf '%s\n' '[Service]' ExecStart= "ExecStart=$start" ExecStop= PIDFile= Type=notify WatchdogSec=30 TimeoutStartSec=300 \
    EnvironmentFile=-/etc/default/grapevine-agent 'Environment=NODE_OPTIONS=--max-semi-space-size=16 MALLOC_MMAP_THRESHOLD_=1048576' \
    StateDirectory=grapevine-agent StateDirectoryMode=0700 CacheDirectory=grapevine-agent MemoryDenyWriteExecute=no \
    RestartPreventExitStatus=3 RestartKillSignal=SIGALRM KillMode=process >consul.service.d/zzz-grapevine.conf
  # A unit of its own, because Consul's user can often write the environment of consul.service.
  printf '%s\n' '[Unit]' "Description=Let Consul's user read $own_file" StartLimitIntervalSec=0 '[Service]' Type=oneshot \
    "ExecStart=-$generator share_own_file" >grapevine-agent-file.service
  printf '%s\n' '[Unit]' Wants=grapevine-agent-file.service After=grapevine-agent-file.service >>consul.service.d/zzz-grapevine.conf
  printf '%s\n' '[Unit]' Wants=consul.service After=consul.service "ConditionPathExists=!$finished" >$agent.d/zzz-grapevine.conf
  # Only the gateway's user may open that socket.
  printf '%s\n' '[Service]' "User=$(site_setting User)" "Group=$(site_setting Group)" \
    'Environment=CONSUL_HTTP_ADDR=unix:///var/lib/grapevine-agent/api.sock CONSUL_CACERT=' >grapevine-snapshot.service.d/00-grapevine.conf
}

# Units in the directory $1 win over those in /etc.
generate() {
  cd "$1"
  derive || echo "cannot give $agent the settings of consul.service" >&2
  if [ -e $finished ]; then
    generate_finished
    return
  fi
  if ! is_swapped; then
    rm -f $stand_in
    return
  fi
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
# No ExecStartPre: systemd would drop a reload that comes while that runs, right after the start of $agent.
AssertPathExists=$running

[Service]
ExecStart=/bin/sleep infinity
ExecReload=/bin/systemctl reload $agent" >consul.service
  # `systemctl enable` refuses a generated unit, and accepts this copy, which wins over it.
  replace $stand_in 644 <consul.service || echo "cannot write $stand_in, so systemctl enable consul fails" >&2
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
ExecStart=/bin/sh -c 'getent passwd consul >/dev/null || exec systemd-sysusers $users'" >grapevine-agent-user.service
  echo "[Unit]
Wants=grapevine-agent-user.service
After=grapevine-agent-user.service

[Service]
ExecStartPost=-+/bin/touch $running
ExecStopPost=-+/bin/rm -f $running" >$agent.d/grapevine-consul.conf
}

# Units with BindsTo=consul.service stop when an agent ends. Those that run now are started again with the light agent.
bound_units() {
  for unit in $(consul BoundBy); do
    case $(systemctl is-active "$unit") in active | activating) echo "$unit" ;; esac
  done
}
note_bound_units() { bound_units >$bound; }

# The agent's socket or pid file may be in the RuntimeDirectory of Consul's unit, so the light agent's unit gets the same one.
# It fails for a directory of another owner, which systemd would change.
share_directories() {
  [ -n "$(consul RuntimeDirectory)" ] || return 1
  is_derived || case $(consul User):$(consul Group) in consul: | consul:consul) ;; *) return 1 ;; esac
  printf '[Service]\nRuntimeDirectory=%s\nRuntimeDirectoryMode=%s\nRuntimeDirectoryPreserve=yes\n' \
    "$(consul RuntimeDirectory)" "$(consul RuntimeDirectoryMode)" | replace $directories 644
}

# `swap -keep-node` kills Consul's agent. systemd would start it again, and restart the units that require it. The swap checks
# this, and reads the file $facts where it may not ask systemd.
prevent_restart() {
  {
    # systemd would delete the pid file, which the light agent may have written by then.
    # ExecStopPost would undo what the light agent still needs, and ExecStop might reach it.
    printf '%s\n' '[Service]' RestartPreventExitStatus=SIGKILL PIDFile= ExecStop= ExecStopPost=
    if share_directories; then echo RuntimeDirectoryPreserve=yes; fi
  } | replace $no_restart 644
  systemctl daemon-reload
  {
    systemctl show --property=MainPID,Restart,RestartPreventExitStatus,FragmentPath,DropInPaths,NeedDaemonReload \
      --property=RuntimeDirectory,RuntimeDirectoryPreserve consul.service
    echo "BoundBy=$(tr '\n' ' ' <$bound)"
  } | replace $facts 644
}

allow_restart() {
  [ -e $no_restart ] || return 0
  rm -f $facts $no_restart
  systemctl daemon-reload
}

# Removing Consul's package deletes its files in /etc/consul.d. So each has a copy for as long as the package owns it, and is
# restored once after that. A file that was deleted while the package owned it stays deleted.
package_files='consul.hcl consul.env'
is_packaged() { { dpkg-query --listfiles consul || rpm --query --list consul; } 2>/dev/null | grep -qxF "$1"; }
exists() { [ -e "$1" ] || [ -L "$1" ]; }

# Consul's user can write both directories, and could make root follow a link. The copy has the mode of the original.
as_consul() { runuser -u consul -- "$@"; }
copy() { as_consul sh -c 'cp -Pp --remove-destination "$1" "$2~" && { [ -L "$2~" ] || sync "$2~"; } && mv -T $3 "$2~" "$2"' sh "$@"; }

save_files() {
  keep_settings
  getent passwd consul >/dev/null || return 0
  # A directory that was root's must not return as Consul's: systemd reads consul.env as root.
  if [ -d /etc/consul.d ]; then
    mkdir -p $kept
    if as_consul test -w /etc/consul.d; then touch $kept/directory-is-consuls; else rm -f $kept/directory-is-consuls; fi
  fi
  for name in $package_files; do
    file=/etc/consul.d/$name
    if ! is_packaged $file; then
      ! exists $file || ! exists $kept/consul.d/$name || as_consul rm -f $kept/consul.d/$name
    elif exists $file; then
      mkdir -p $kept && install -d -o consul -g consul -m 700 $kept/consul.d && copy $file $kept/consul.d/$name -f ||
        echo "Warning: cannot keep a copy of $file. Save it yourself before you remove Consul's package" >&2
    else
      ! exists $kept/consul.d/$name || as_consul rm -f $kept/consul.d/$name
    fi
  done
}

restore_files() {
  for name in $package_files; do
    file=/etc/consul.d/$name
    if exists $file || ! exists $kept/consul.d/$name || is_packaged $file; then continue; fi
    exists /etc/consul.d || [ ! -e $kept/directory-is-consuls ] || install -d -o consul -g consul -m 750 /etc/consul.d
    if copy $kept/consul.d/$name $file -n; then
      echo "Restored $file, which was removed with Consul's package, as it was at the last start or reload"
    else
      echo "Warning: $file was removed with Consul's package, and the user consul cannot restore it. Copy it from $kept/consul.d" >&2
    fi
  done
}

# It is applied only if the user is missing, so a group that was taken from the user does not return.
save_user() {
  uid=$(id -u consul 2>/dev/null) && gid=$(getent group consul | cut -d: -f3 | grep .) || return 0
  {
    printf 'g consul %s\nu consul %s\n' "$gid" "$uid"
    for group in $(id -Gn consul); do [ "$group" = consul ] || echo "m consul $group"; done
  } | replace $users 644 && rm -f /etc/sysusers.d/grapevine-consul.conf || echo "cannot write $users" >&2
}

reloading() {
  restore_files
  ! systemctl is-active --quiet $behind || systemctl kill --kill-who=main --signal=HUP $behind
  save_user
  save_files
}

# A file that only root may read becomes readable for the agent's group, which only Consul's unit knows.
share_own_file() {
  case $(stat -c %u:%g:%a $own_file) in 0:0:6[04]0) ;; *) return 0 ;; esac
  if [ -e $finished ]; then user=$(consul User) group=$(consul Group); else user=$(own User) group=$(own Group); fi
  chgrp "${group:-$(id -g "${user:-0}")}" $own_file && chmod 640 $own_file &&
    echo "The group $(stat -c %G $own_file) can now read $own_file, because the agent needs it"
}

starting() {
  # A host of swapped servers needs no such file.
  exists $own_file || install -m 600 /dev/null $own_file
  share_own_file || true
  if is_swapped; then
    restore_files
    return
  fi
  # As After=consul.service, which would make a cycle with the stand-in.
  while consul Job | grep -q '^[1-9]'; do sleep 0.5; done
  [ "$(consul MainPID)" = 0 ] || touch $completed
  note_bound_units
  prevent_restart
}

has_stand_in() { is_swapped && cmp -s "$0" $generator && [ "$(consul SourcePath)" = $generator ]; }

install_generator() { replace $generator 755 <"$0" && sync "${generator%/*}"; }

install_stand_in() {
  keep_settings
  install_generator
  if [ ! -e $behind_file ]; then
    mkdir -p "${swapped%/*}"
    ln -sf "$(systemctl show --value --property=FragmentPath $agent)" $swapped
    sync "${swapped%/*}"
  fi
  systemctl daemon-reload
  if [ "$(consul SourcePath)" != $generator ]; then
    echo "systemd did not run $generator, so units that depend on consul.service would start Consul's agent again" >&2
    exit 1
  fi
}

# Consul's agent closes its ports shortly before it ends.
until_consul_ends() {
  for _ in $(seq 1000); do
    if [ "$(consul MainPID)" = 0 ] || stand_in_runs; then break; fi
    sleep 0.02
  done
}

# For an agent that has started before the generator wrote its drop-in.
note_running() { ! systemctl is-active --quiet $agent || touch $running; }

start_dependents() {
  for unit in consul.service $(cat $bound 2>/dev/null); do systemctl --no-block start "$unit"; done
  rm -f $bound
}

# Every step can be repeated, so the next start completes what a crash has interrupted.
started() {
  touch $prepared $running
  save_user
  systemctl --quiet --no-reload enable $agent
  if ! has_stand_in; then
    if is_light_agent; then
      systemctl --quiet --no-reload disable consul.service || true
    elif ! is_swapped; then
      # The gateway of a server has only joined.
      allow_restart
      return
    fi
    install_stand_in
  fi
  until_consul_ends
  allow_restart
  start_dependents
  systemctl --no-block start $complete 2>/dev/null || true
  save_files || true
}

# By a signal: `systemctl stop` would also stop the units that require consul.service.
stopped() {
  rm -f $running
  [ ! -e $finished ] || return 0
  allow_restart || true
  stand_in_runs || return 0
  note_bound_units || true
  systemctl kill consul.service
}

# Consul's unit and its drop-ins, with one line for each setting.
consul_settings() { flatten $(consul FragmentPath) $(consul DropInPaths); }
consul_command() { consul_settings | sed -n 's/^ExecStart=//p' | tail -n 1; }
refuse() { echo "$1" >&2 && exit 1; }

# Fails if a flag cannot be added to Consul's unit. Prints the units that restart with it.
check_server() {
  if ! is_swapped && ! systemctl is-active --quiet $behind; then
    [ "$(consul NeedDaemonReload)" = no ] || refuse 'the files of consul.service have changed: run "systemctl daemon-reload", and restart Consul'
    set -f -- $(consul_command)
    [ "${2:-}" = agent ] && [ "$(head -c 4 "$(command -v "$1")" | tail -c 3)" = ELF ] ||
      refuse 'ExecStart of consul.service must be "consul agent" itself, and no shell, script or container, because the swap adds a flag'
  fi
  bound_units
}

# Without Consul's commands for a stop or a reload: "consul leave" would reach the gateway.
behind_unit() {
  echo "# Written by \"grapevine swap -take-ports\" from consul.service."
  dropped='ExecStart|ExecStartPost|ExecStop|ExecStopPost|ExecReload|PIDFile|Alias|Also|WantedBy|RequiredBy'
  if is_derived; then
    dropped="$dropped|ExecStartPre"
    printf '%s\n' '[Unit]' "Wants=$prepare"
  fi
  consul_settings | sed -E "/^($dropped)=/d"
  printf '%s\n' '[Unit]' "Description=Consul's server, behind the gateway" Before=consul.service \
    '[Service]' "ExecStart=$(consul_command) '-hcl=$1'" 'ExecReload=/bin/kill -HUP $MAINPID' KillSignal=SIGTERM \
    RuntimeDirectoryPreserve=yes '[Install]' WantedBy=multi-user.target
}

# take_ports HCL. Consul gets SIGKILL, because with other signals it may leave Raft.
take_ports() {
  if ! is_swapped; then
    note_bound_units
    unit=$(behind_unit "$1")
    keep_settings
    install_generator
    ln -sf $behind_file $behind_link
    sync "${behind_link%/*}"
    printf '%s\n' "$unit" | replace $behind_file 600
    sync "${behind_file%/*}"
  fi
  note_running
  has_stand_in || install_stand_in
  [ "$(consul MainPID)" = 0 ] || stand_in_runs || systemctl kill --kill-who=main --signal=KILL consul.service
  until_consul_ends
  systemctl reset-failed $behind 2>/dev/null || true
  systemctl --no-block start $behind
  start_dependents
  save_files || true
}

# return_ports [HCL]: that flag applies to this start only.
return_ports() {
  # The stand-in ends first. As Consul's own unit, it would run that unit's ExecStop.
  stopped
  rm -f $behind_file
  sync "${behind_file%/*}"
  rm -f $behind_link
  [ -z "$1" ] || printf '%s\n' '[Service]' ExecStart= "ExecStart=$(site_setting ExecStart) '-hcl=$1'" | replace $first_start 600
  systemctl daemon-reload
  systemctl kill --kill-who=main --signal=KILL $behind || true
  systemctl stop $behind || true
  systemctl reset-failed $behind consul.service 2>/dev/null || true
  # The gateway closes the ports when it sees that Consul has ended.
  sleep 0.2
  start_dependents
  [ -e $first_start ] || return 0
  while [ "$(consul MainPID)" = 0 ] && consul Job | grep -q '^[1-9]'; do sleep 0.05; done
  rm $first_start
  systemctl daemon-reload
}

# For a start in the place of a running agent. A slow ExecStartPre would cost the machine its locks, so that start has none. What an
# ExecStartPost has set up stays as it is.
without_hooks() {
  printf '%s\n' '[Service]' ExecStartPre= ExecStopPost=
  if [ -e $completed ] || systemctl is-active --quiet $complete; then echo ExecStartPost=; fi
}

# The undo of a host has two steps, with the end of the light agent between them. This one makes consul.service Consul's own unit
# again, while the light agent still serves.
release_host() {
  # The stand-in ends first. As Consul's own unit, it would run that unit's ExecStop.
  stopped
  while stand_in_runs; do sleep 0.02; done
  if [ -e $prepared ]; then without_hooks | replace $first_start 644; fi
  rm -f $swapped
  systemctl daemon-reload
  systemctl reset-failed consul.service 2>/dev/null || true
}

# The agent's unit stays enabled until Consul runs, so a boot always starts an agent.
return_host() {
  systemctl start consul.service || failed=true
  rm -f $first_start
  [ -n "${failed:-}" ] || { systemctl --quiet --no-reload enable consul.service && systemctl --quiet --no-reload disable $agent; }
  systemctl daemon-reload
  [ -z "${failed:-}" ] || exit 1
  systemctl stop $agent
  start_dependents
}

# After release_host, for an undo that has failed.
keep_host() {
  rm -f $first_start
  if systemctl is-active --quiet $agent; then started; else systemctl start $agent; fi
}

has_systemd() { [ -d /run/systemd/system ]; }

check_finish() {
  if [ -n "$(unit_file consul.service)" ] && ! site_flags >/dev/null; then
    refuse 'ExecStart of consul.service must be "consul agent" itself, and no shell, script or container, because Grapevine takes its flags'
  fi
  has_systemd && [ ! -e $finished ] || return 0
  if ! is_swapped && { [ "$(consul MainPID)" != 0 ] || systemctl is-active --quiet $agent; }; then
    refuse 'an agent runs on this machine, and is not swapped: follow the steps of "grapevine migrate init"'
  fi
}

stop_consul() { [ ! -e $behind_file ] || systemctl --quiet disable --now $behind; }

# The agent ends without leaving, and starts again as consul.service. The job mode keeps units that require that one running.
hand_over() {
  note_bound_units
  without_hooks | replace $no_restart 644
  systemctl daemon-reload
  # Without the drop-in, the real Consul would start with its old data.
  consul ExecStart | grep -q 'grapevine swap' || return
  systemctl kill --kill-who=main --signal=ALRM $agent 2>/dev/null || true
  while [ "$(systemctl show --value --property=MainPID $agent)" != 0 ]; do sleep 0.02; done
  systemctl restart --job-mode=ignore-requirements consul.service
}

# The marker decides. After a crash before it the machine is swapped as it was, and after it a boot starts consul.service.
finish() {
  install_generator
  # Only a new machine lacks it, and has no user for Consul yet.
  exists $own_file || install -m 644 /dev/null $own_file
  if ! has_systemd || ! is_swapped; then
    echo 'consul.service runs Grapevine while this file exists.' | replace $finished 644
    ! has_systemd || systemctl daemon-reload
    return
  fi
  restore_files
  [ -n "$(unit_file consul.service)" ] || default_unit $kept_settings | replace /etc/systemd/system/consul.service 600
  rm -f $behind_link
  echo 'consul.service runs Grapevine while this file exists.' | replace $finished 644
  sync "${finished%/*}"
  if ! hand_over; then
    systemctl stop --job-mode=ignore-requirements consul.service || true
    rm -f $finished $no_restart
    systemctl daemon-reload
    systemctl start $agent
    note_running
    refuse "Grapevine did not start in consul.service, so $agent runs it again"
  fi
  rm -f $swapped $behind_file $no_restart
  systemctl --quiet enable consul.service
  systemctl daemon-reload
  start_dependents
}

case "${1:-}" in
  starting | started | reloading | stopped | left_out | share_own_file | check_server | check_finish | stop_consul | finish | default_unit) "$1" ;;
  release_host | return_host | keep_host) "$1" ;;
  take_ports | return_ports) "$1" "${2:-}" ;;
  /*) generate "${2:-$1}" ;;
  *) echo "$0 is run by Grapevine's units and by \"grapevine swap\", and has no step \"${1:-}\"" >&2 && exit 2 ;;
esac
