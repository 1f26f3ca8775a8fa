# The rest is the same in every script. A script keeps no record of its progress: it asks the machines what is left to do.

set -euf
umask 077
files=$(dirname "$0")

say() { printf '%s\n' "$*"; }
title() { printf '\n== %s\n' "$*"; }
stop() {
  printf '\nStopped: %s\nRun this script again to go on from here.\n' "$*" >&2
  exit 1
}
ask() {
  printf '%s [y/N] ' "$1"
  read -r answer || answer=
  [ -t 0 ] || say "$answer"
  case $answer in y | yes) ;; *) stop 'you did not answer yes.' ;; esac
}

# What a machine prints must not control the terminal.
printable() { tr -d '\000-\010\013-\037\177'; }
quoted() { printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")"; }

# on ADDRESS COMMAND: runs it there as root. Secrets travel on standard input, so the options override whatever in ssh's configuration
# would echo that input (a terminal), give it to another program, drop it, or not wait for the command. OpenSSH before 8.7 lacks three
# of the options. IgnoreUnknown replaces the user's own list, so it names everything.
on() {
  ssh -T -o 'IgnoreUnknown=*' -o StdinNull=no -o ForkAfterAuthentication=no -o SessionType=default -o RemoteCommand=none \
    -o PermitLocalCommand=no -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=15 -- "$1" "sudo -n sh -c $(quoted "$2")"
}

# change ADDRESS COMMAND: as `on`. The command of an interrupted run may still be running, so this waits for it.
change() { on "$1" "exec 9>/run/grapevine-script.lock && flock 9 || exit; $2"; }

# The token travels on standard input, so it appears in no list of processes.
token() { if [ -n "${CONSUL_HTTP_TOKEN_FILE:-}" ]; then head -n 1 "$CONSUL_HTTP_TOKEN_FILE"; else say "${CONSUL_HTTP_TOKEN:-}"; fi; }
with_token='{ read -r CONSUL_HTTP_TOKEN; export CONSUL_HTTP_TOKEN; }'

# addresses ROLE DATACENTER
addresses() { awk -v role="$1" -v dc="$2" '$1 == role && $2 == dc { print $3 }' "$work/machines"; }
is_chosen() { awk -v dc="$1" '$2 == dc { found = 1 } END { exit !found }' "$work/machines"; }
state_of() { sed -n 's/^state //p' "$work/$1.check" | head -n 1; }
# hosts_not_in DATACENTER STATE
hosts_not_in() { for host in $(addresses host "$1"); do [ "$(state_of "$host")" = "$2" ] || say "$host"; done; }

# at_server DATACENTER WORD...: the gateway's socket serves also before it has the client ports.
at_server() {
  first=$(addresses server "$1" | head -n 1)
  shift
  token | on "$first" "$with_token && CONSUL_HTTP_ADDR=unix:///var/lib/grapevine-agent/api.sock grapevine $*"
}

# tell ADDRESS: prints what its last command has printed. Lines that another machine has printed too are left out.
tell() {
  printable <"$work/$1.out" | awk -v told="$work/told" -v machine="$1" '
    BEGIN { while ((getline line <told) > 0) seen[line] = 1 }
    NF && !seen[$0]++ { print machine ": " $0; print >>told }'
}
# refused ADDRESS
refused() { printable <"$work/$1.out" | sed "s/^/$1: /" >&2; }

# at ADDRESS COMMAND: makes a change, or stops with the reason.
at() {
  say "$1"
  if change "$1" "$2" >"$work/$1.out" 2>&1; then tell "$1"; else refused "$1" && stop "$1 has refused, or failed."; fi
}

# in_parallel FUNCTION ADDRESS...: calls it for each, and lists in $failed those for which it fails.
in_parallel() {
  function=$1
  shift
  for each; do
    rm -f "$work/$each.ok"
    { "$function" "$each" >"$work/$each.out" 2>&1 && : >"$work/$each.ok"; } </dev/null &
  done
  wait
  failed=
  for each; do [ -e "$work/$each.ok" ] || failed="$failed $each"; done
}

# in_batches DATACENTER FUNCTION ADDRESS...: one machine, and then twice as many each time, up to a tenth of all and at most 50.
in_batches() {
  datacenter=$1 action=$2 size=1
  shift 2
  total=$#
  while [ $# -gt 0 ]; do
    batch='' count=0
    while [ $# -gt 0 ] && [ $count -lt $size ]; do
      batch="$batch $1" count=$((count + 1))
      shift
    done
    say "$((total - $#)) of $total:$batch"
    # shellcheck disable=SC2086
    in_parallel "$action" $batch
    for each in $batch; do if [ -e "$work/$each.ok" ]; then tell "$each"; else refused "$each"; fi; done
    [ -z "$failed" ] || stop "these hosts have refused, or failed:$failed"
    check_status "$datacenter"
    size=$((size * 2))
    [ $size -le $((total / 10 + 2)) ] || size=$((total / 10 + 2))
    [ $size -le 50 ] || size=50
  done
}

# soon COMMAND...: repeats it for a minute, until it succeeds. Its last output is in $work/last.
soon() {
  due=$(($(date +%s) + 60))
  until "$@" >"$work/last" 2>&1 </dev/null; do
    [ "$(date +%s)" -lt $due ] || return 1
    sleep 2
  done
}

check_status() {
  ! soon gateways "$1" status || return 0
  printable <"$work/last"
  ask "\"grapevine status\" in $1 has named a problem for a minute. Go on all the same?"
}

inspection='
program=$(command -v grapevine) && systemctl cat grapevine-agent.service >/dev/null 2>&1 ||
  { echo "the package of Grapevine is not installed"; exit 1; }
[ -w /etc/systemd/system ] || { echo "/etc/systemd is read-only, so this machine cannot get the units of Grapevine"; exit 1; }
if [ -e /etc/grapevine-finished ]; then echo state finished
elif systemctl is-active --quiet grapevine; then echo state running
elif systemctl is-active --quiet grapevine-agent; then echo "state $(cat /var/lib/grapevine-agent/swap-state 2>/dev/null || echo swapped)"
else
  left=$("$(dirname "$(realpath "$program")")/consul-unit.sh" left_out 2>/dev/null) ||
    { echo "its package of Grapevine is older than this script"; exit 1; }
  echo "left $left"
fi'
# A server of Consul beside separate gateways needs no package.
inspect() { if awk -v at="$1" '$1 == "consul" && $3 == at { found = 1 } END { exit !found }' "$work/machines"; then on "$1" true; else on "$1" "$inspection"; fi; }

# check_machines swap|add|finish: changes nothing. Hosts that are down can be left out.
check_machines() {
  title 'The machines'
  printable <"$work/machines"
  title 'Checking that each has ssh, sudo and the package'
  : >"$work/unfit"
  awk '{ printf "%s%s", $3, NR % 50 ? " " : "\n" } END { print "" }' "$work/machines" | while read -r batch; do
    # shellcheck disable=SC2086
    in_parallel inspect $batch
    for each in $batch; do cp "$work/$each.out" "$work/$each.check"; done
    for each in $failed; do refused "$each" && say "$each" >>"$work/unfit"; done
  done
  if [ -s "$work/unfit" ]; then
    awk 'NR == FNR { unfit[$1] = 1; next } $3 in unfit && $1 != "host" { exit 1 } !($3 in unfit)' "$work/unfit" "$work/machines" >"$work/fit" ||
      stop 'a server cannot be changed. Nothing was done.'
    ask "$(grep -c . "$work/unfit") of the hosts cannot be changed now. Go on without them?"
    mv "$work/fit" "$work/machines"
  fi
  [ "$1" = swap ] || return 0
  while read -r _ _ each _; do sed -n 's/^left \(..*\)/\1/p' "$work/$each.check"; done <"$work/machines" | printable | sort | uniq -c |
    sed 's/^ *\([0-9]*\) /Warning: on \1 of them, these settings of consul.service do not apply to Grapevine: /'
}

# ask_about_firewall PORT RPC-PORT
ask_about_firewall() {
  while read -r role _ each _; do [ "$role" != server ] || [ -n "$(state_of "$each")" ] || : >"$work/opens"; done <"$work/machines"
  [ ! -e "$work/opens" ] ||
    ask "Consul's port $2 may be guarded by nothing but a firewall, and port $1 gives the same access. Does port $1 have the same rules?"
}

# put FILE GROUP MODE: stores standard input, unless that is empty. Another file of that name may have been edited, and stays.
put='
put() {
  (umask 077 && cat >"$1~") || exit
  if [ -s "$1~" ] && [ ! -s "$1" ]; then chgrp "$2" "$1~" && chmod "$3" "$1~" && mv "$1~" "$1" || exit; return; fi
  [ ! -s "$1~" ] || cmp -s "$1~" "$1" || { rm "$1~"; echo "$1 differs from the file beside this script: make them equal, or delete $1"; exit 1; }
  rm "$1~"
}
'
# The agent's unit lets Consul's user read the file.
start_agent=$put'
put /etc/grapevine-agent.hcl root 600
begun=$(date +@%s)
log() { journalctl --sync; journalctl --unit=grapevine-agent --output=cat --since="$begun"; }
if systemctl start grapevine-agent; then log | grep "^Warning: "; exit 0; fi
log | tail -n 30
# The unit would try again and again.
if systemctl is-active --quiet consul && [ ! -L /etc/systemd/system/consul.service.wants/grapevine-agent.service ] &&
  [ ! -e /etc/systemd/system/grapevine-consul.service ]; then systemctl disable --now grapevine-agent; systemctl start consul; fi
exit 1'

# start_beside_servers DATACENTER FILE
start_beside_servers() {
  is_chosen "$1" || return 0
  title "Starting a gateway beside each server of $1"
  for server in $(addresses server "$1"); do [ -n "$(state_of "$server")" ] || at "$server" "$start_agent" <"$files/$2"; done
}

# A server whose swap was interrupted goes first. Consul's leader goes last, so that it changes only once.
take_ports() {
  is_chosen "$1" || return 0
  title "Giving the client ports to the gateways of $1"
  leader=$(gateways "$1" operator raft list-peers 2>/dev/null | awk '$4 == "leader" { sub(/:[0-9]+$/, "", $3); gsub(/[][]/, "", $3); print $3 }')
  order=$(for server in $(addresses server "$1"); do
    case $(state_of "$server"):$server in to-*) rank=1 ;; swapped:*) rank=2 ;; final* | consul-off:* | finished:*) continue ;; *:"$leader") rank=4 ;; *) rank=3 ;; esac
    say "$rank $server"
  done | sort -s -k 1,1 | cut -d ' ' -f 2)
  for server in $order; do
    token | at "$server" "$with_token && grapevine swap -take-ports" || exit
    check_status "$1"
  done
}

# make_certificates DATACENTER DOMAIN
make_certificates() {
  for gateway in $(addresses gateway "$1"); do
    [ -z "$(state_of "$gateway")" ] || continue
    for file in "$2-agent-ca.pem" "$2-agent-ca-key.pem"; do
      [ -r "$file" ] || stop "$file is not in the current directory. The gateways need certificates of Consul's CA."
    done
    title "Making a certificate for $gateway"
    place=$(mktemp -d "$work/tls.XXXXXX") authority=$PWD/$2-agent-ca
    (cd "$place" && grapevine tls cert create -server -dc="$1" -domain="$2" -ca="$authority.pem" -key="$authority-key.pem" \
      -additional-ipaddress="$gateway" >/dev/null) || stop 'the certificate was not made.'
    cp "$authority.pem" "$place/ca.pem"
    mv "$place/$1-server-$2-0.pem" "$place/server.pem"
    mv "$place/$1-server-$2-0-key.pem" "$place/server-key.pem"
    for file in ca.pem server.pem server-key.pem; do
      at "$gateway" "install -D -m 640 -g grapevine /dev/stdin /etc/grapevine.d/tls/$file" <"$place/$file" >/dev/null
    done
  done
}

# start_gateway ADDRESS FILE
start_gateway() {
  [ -z "$(state_of "$1")" ] || return 0
  title 'Starting a gateway'
  at "$1" "$put"'put /etc/grapevine.d/gateway.hcl grapevine 640
    systemctl --quiet enable --now grapevine || { journalctl --unit=grapevine --output=cat --lines=30; exit 1; }' <"$files/$2"
}

wait_for() { soon "$@" || stop "a gateway does not serve after a minute: $(printable <"$work/last")"; }
wait_for_api() { wait_for grapevine catalog services -http-addr="$1"; }
is_member() { gateways "$1" members | grep -F -e " $2:" -e " [$2]:" | grep alive; }
wait_for_member() { wait_for is_member "$@"; }

# set_dns_token URL...
set_dns_token() {
  title 'Giving DNS a token'
  if [ -z "${DNS_TOKEN:-}" ]; then
    ask 'DNS_TOKEN is not set, so DNS at the new gateways finds only what the anonymous token may read. Go on?'
    return
  fi
  for url; do say "$DNS_TOKEN" | grapevine acl set-agent-token -http-addr="$url" dns - || stop "$url has not taken the token."; done
}

# make_group DATACENTER REGION SIZE
make_group() {
  title "Making the group $2"
  gateways "$1" group list >"$work/last" || stop 'the gateways do not list their groups.'
  awk -v name="$2" 'NR > 1 && $1 == name { found = 1 } END { exit !found }' "$work/last" ||
    gateways "$1" group create -region="$2" || stop 'the group was not made.'
  [ "$3" = 3 ] || gateways "$1" group resize "$2" "$3" || stop "the group has not got $3 servers."
}

show_plan() {
  title 'The plan'
  soon gateways "$1" migrate plan || true
  printable <"$work/last"
}

# list_phases DATACENTER: writes the phase of each rule to $work/phases, without the rule of a rehearsal. It fails if it finds none.
list_phases() {
  gateways "$1" migrate status -json >"$work/status" || return
  awk -F '"' '/^    "/ { inRules = $2 == "rules" } !inRules { next }
    /^            "phase": / { phase = $4 } /^            "rehearsal": true/ { isOwn = 1 }
    /^        }/ { if (!isOwn) print phase; isOwn = 0 }' "$work/status" >"$work/phases"
  grep -q . "$work/phases" || { say 'their status has no rule.' && return 1; }
}
is_cut_over() {
  soon list_phases "$1" || stop "the gateways do not tell their phases: $(printable <"$work/last")"
  grep -qxE 'cutover|final' "$work/phases"
}

# After a cutover, that command would be a rollback.
serve_reads() {
  is_chosen "$1" || return 0
  title "Copying the data of $1, and letting the gateways serve the catalog and stale reads"
  if is_cut_over "$1"; then say 'The cutover has begun, so no phase is changed.' && return; fi
  gateways "$1" migrate run -to local-reads </dev/null || stop 'the migration has not reached local-reads.'
}

# report_file DATACENTER NAME
report_file() { if [ "$(all_machines | awk '{ print $2 }' | sort -u | grep -c .)" = 1 ]; then say "$2.json"; else say "$1-$2.json"; fi; }
# save_report DATACENTER FILE
save_report() {
  gateways "$1" migrate report -json -reveal </dev/null >"$2~" || stop 'the gateways have given no report.'
  mv "$2~" "$2"
}

# The first report is kept once a host is swapped.
save_first_report() {
  is_chosen "$1" || return 0
  report=$(report_file "$1" before-swaps)
  title "The report of $1 before the hosts"
  if [ -e "$report" ] && { is_cut_over "$1" || [ "$(hosts_not_in "$1" swapped)" != "$(addresses host "$1")" ]; }; then
    say "Kept $report."
    return
  fi
  save_report "$1" "$report"
  grapevine report show "$report"
  ask "Saved $report. The longer clients are active now, the more the comparison can tell. Save it once more, and go on?"
  save_report "$1" "$report"
}

swap_host() { change "$1" "$start_agent" <"$hosts_file"; }
# swap_hosts DATACENTER [FILE]
swap_hosts() {
  is_chosen "$1" || return 0
  title "Swapping the hosts of $1"
  hosts_file=/dev/null
  [ $# = 1 ] || hosts_file=$files/$2
  # shellcheck disable=SC2046
  in_batches "$1" swap_host $(for host in $(addresses host "$1"); do [ -n "$(state_of "$host")" ] || say "$host"; done)
}

compare_reports() {
  is_chosen "$1" && ! is_cut_over "$1" || return 0
  title "Comparing the reports of $1"
  # Only then can the diff tell that writes past the gateways have ended with the last swap.
  sleep 10
  ask 'Has every kind of client been active since the swaps?'
  report=$(report_file "$1" before-cutover)
  save_report "$1" "$report"
  code=0
  grapevine report diff "$(report_file "$1" before-swaps)" "$report" || code=$?
  case $code in
    0) ;;
    4) say 'The diff had too little data for some lines. For another comparison, run this script again later.' ;;
    *) stop 'the diff has found something worse, or could not compare. "grapevine migrate run -to shadow" lets Consul serve all reads again.' ;;
  esac
}

# check_consul_is_unneeded FLAG...: without an answer to its question, that command finishes nothing.
check_consul_is_unneeded() {
  if ! is_cut_over - || grep -qvx final "$work/phases"; then stop 'run "grapevine migrate finish" first.'; fi
  gateways - migrate finish "$@" </dev/null >"$work/last" 2>&1 || true
  grep -q '^Consul can be turned off' "$work/last" || stop "Consul may still be needed: $(printable <"$work/last")"
}

# That command stops Consul, and refuses while any datacenter needs it.
finish_servers() {
  is_chosen "$1" || return 0
  title "Turning Consul off on the servers of $1"
  for server in $(addresses server "$1"); do
    check_status "$1"
    at "$server" 'grapevine swap -finish' </dev/null
  done
  check_status "$1"
}

finish_host() { change "$1" 'grapevine swap -finish'; }
finish_hosts() {
  is_chosen "$1" || return 0
  title "Letting consul.service run Grapevine on the hosts of $1"
  # shellcheck disable=SC2046
  in_batches "$1" finish_host $(addresses host "$1")
}

stop_consul() {
  title "Stopping Consul's servers"
  for server in $(addresses consul "$1"); do at "$server" 'systemctl disable --now consul' </dev/null; done
}

name_token() {
  title 'Now delete the migration token, which may still write everything'
  say "grapevine acl token delete -accessor-id=$1"
}

# run [DATACENTER...]
run() {
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  trap 'exit 130' HUP INT TERM
  all_machines | awk -v chosen=" $* " 'NF && (chosen == "  " || index(chosen, " " $2 " "))' >"$work/machines"
  for each; do is_chosen "$each" || stop "this script has no datacenter $each."; done
  ! $has_acls || [ -n "$(token)" ] || stop 'put a management token into CONSUL_HTTP_TOKEN.'
  steps
  [ ! -s "$work/unfit" ] || stop "these hosts were left out: $(tr '\n' ' ' <"$work/unfit")"
  title Done
}
