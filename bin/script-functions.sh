# The rest is the same in every script. A script keeps no record of its progress: it asks the machines what is left to do.
# The shell of macOS is bash 3.2, which cannot read a "case" inside a command substitution.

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

# Everything that reaches another machine goes through `on`. A banner, a shell's start-up files or ssh itself may print anything, so the
# command's output stands between two marks:
#
#   You are on a production machine
#   grapevine-123 begins
#   state swapped
#   grapevine-123 ends 0
mark=grapevine-$$
# By default, sshd drops logins once 10 are unfinished, and a jump host gets all of them.
logins_max=8

# between_marks: prints the command's output as it comes, and returns its exit code.
between_marks() {
  begun=false code=255
  while IFS= read -r line; do
    case $begun:$line in
      false:*"$mark begins") begun=true ;;
      true:*"$mark ends "*)
        [ -z "${line%"$mark ends "*}" ] || say "${line%"$mark ends "*}"
        begun=false code=${line##* }
        ;;
      true:*) say "$line" ;;
    esac
  done
  return "$code"
}

# log_in ADDRESS COMMAND [OPTION...]: secrets travel on standard input, so the options override whatever in ssh's configuration would
# echo that input (a terminal), give it to another program, drop it, or not wait for the command. OpenSSH before 8.7 lacks three of the
# options. IgnoreUnknown replaces the user's own list, so it names everything.
log_in() {
  target=$1 marked="echo $mark begins; echo $mark begins >&2; sudo -n sh -c $(quoted "$2"); echo $mark ends \$?; echo $mark ends >&2"
  shift 2
  ssh -T -o 'IgnoreUnknown=*' -o StdinNull=no -o ForkAfterAuthentication=no -o SessionType=default -o RemoteCommand=none \
    -o PermitLocalCommand=no -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=15 ${1+"$@"} -- "$target" "sh -c $(quoted "$marked")"
}

# on ADDRESS COMMAND [INPUT...]: runs it there as root. INPUT is a command that prints its standard input. A login that was dropped is
# repeated. If known_hosts lacks the address, the key that it has for the machine's name counts.
on() (
  address=$1 command=$2 said=$work/$1.ssh by_name=''
  shift 2
  [ $# -gt 0 ] || set -- true
  name=$(awk -v at="$address" '$3 == at && $4 ~ /^[A-Za-z0-9][A-Za-z0-9._-]*$/ { print $4; exit }' "$work/machines")
  for pause in 1 2 4 0; do
    code=0
    # shellcheck disable=SC2086
    "$@" | log_in "$address" "$command" $by_name 2>"$said" | between_marks || code=$?
    if grep -q "$mark begins\$" "$said"; then
      sed -n "/$mark begins\$/,/$mark ends\$/p" "$said" | sed -e 1d -e "s/$mark ends\$//" -e '/^$/d' >&2
      [ $code != 255 ] || grep -q "$mark ends\$" "$said" || say 'The connection was lost. The command may still be running.' >&2
      exit $code
    elif [ $code != 255 ]; then
      exit $code
    elif grep -q '^Host key verification failed' "$said"; then
      ! grep -qE 'HAS CHANGED|REVOKED' "$said" || break
      if [ -n "$name" ] && [ -z "$by_name" ]; then by_name="-o HostKeyAlias=$name -o StrictHostKeyChecking=yes" && continue; fi
      say "ssh does not know the key of this machine. To check it and add it to known_hosts, run \"ssh $address true\"." >>"$said"
      say 'To trust the first key of every machine, put "StrictHostKeyChecking accept-new" into ~/.ssh/config.' >>"$said"
      break
    elif grep -qE 'exchange_identification|banner exchange|^Connection (closed|reset) by' "$said" && ! grep -q 'open failed' "$said"; then
      sleep $pause
    else
      break
    fi
  done
  cat "$said" >&2
  exit 255
)

# change ADDRESS COMMAND [INPUT...]: as `on`. A change is completed even if the script is interrupted, so the next one waits for it.
change() {
  changed=$1 lock=/run/grapevine-script.lock
  locked="exec 2>&1; (umask 077 && : >>$lock) && exec 9>$lock && flock 9 || exit; $2"
  shift 2
  on "$changed" "$locked" ${1+"$@"}
}

# The token travels on standard input, so it appears in no list of processes.
token() { if [ -n "${CONSUL_HTTP_TOKEN_FILE:-}" ]; then head -n 1 "$CONSUL_HTTP_TOKEN_FILE"; else say "${CONSUL_HTTP_TOKEN:-}"; fi; }
with_token='{ read -r CONSUL_HTTP_TOKEN; export CONSUL_HTTP_TOKEN; }'

# addresses ROLE DATACENTER
addresses() { awk -v role="$1" -v dc="$2" '$1 == role && $2 == dc { print $3 }' "$work/machines"; }
is_chosen() { awk -v dc="$1" '$2 == dc { found = 1 } END { exit !found }' "$work/machines"; }
# state_of ADDRESS: empty if Grapevine does not run there.
state_of() { sed -n 's/^state //p' "$work/$1.check"; }
# has ADDRESS FACT
has() { grep -qx "$2" "$work/$1.check"; }
# those ROLE DATACENTER TEST: the addresses for which that function succeeds.
those() { for one in $(addresses "$1" "$2"); do ! "$3" "$one" || say "$one"; done; }
is_running() { [ -n "$(state_of "$1")" ]; }
is_unstarted() { ! is_running "$1"; }
is_unfinished() { ! has "$1" 'state finished'; }
is_in_use() { is_running "$1" || has "$1" enabled; }

# Without a terminal, sshd sends no signal when the script is interrupted. So a watcher writes empty lines until that fails, and then
# ends the command.
watched='&
command=$!
(trap "" PIPE; while sleep 1 2>/dev/null; do echo >&2 || { kill $command; exit; }; done) >/dev/null &
watcher=$!
wait $command; code=$?; kill $watcher; exit $code'

# at_server DATACENTER WORD...: the gateway's socket serves also before it has the client ports.
at_server() {
  first=$(addresses server "$1" | head -n 1)
  shift
  on "$first" "$with_token || exit; CONSUL_HTTP_ADDR=unix:///var/lib/grapevine-agent/api.sock grapevine $* $watched" token
}

# tell ADDRESS: prints what its last command has printed. Lines that another machine has printed too are left out.
tell() {
  printable <"$work/$1.out" | awk -v told="$work/told" -v machine="$1" '
    BEGIN { while ((getline line <told) > 0) seen[line] = 1 }
    NF && !seen[$0]++ { print machine ": " $0; print >>told }'
}
# refused ADDRESS
refused() { printable <"$work/$1.out" | sed "s/^/$1: /" >&2; }

# name_force ADDRESS FLAG: "grapevine swap" advises -force for a loss, and no script has that flag. sudo would drop the token.
name_force() {
  grep -q 'To accept the losses' "$work/$1.out" || return 0
  say 'This script accepts no loss. To accept it yourself, run:'
  from='echo "$CONSUL_HTTP_TOKEN"'
  [ -z "${CONSUL_HTTP_TOKEN_FILE:-}" ] || from="cat $(quoted "$CONSUL_HTTP_TOKEN_FILE")"
  say "  $from | ssh $1 \"sudo sh -c 'read -r CONSUL_HTTP_TOKEN; export CONSUL_HTTP_TOKEN; grapevine swap $2 -force'\""
}

# at ADDRESS COMMAND [INPUT...]: makes a change, or stops with the reason.
at() {
  say "$1"
  if change "$@" >"$work/$1.out" 2>&1; then tell "$1"; else refused "$1" && stop "$1 has refused, or failed."; fi
}
# beside FILE: the path of a file of "migrate init".
beside() { if [ -r "$files/$1" ]; then say "$files/$1"; else stop "cannot read $files/$1, which \"grapevine migrate init\" has written."; fi; }

# in_parallel FUNCTION ADDRESS...: calls it for each, and lists in $failed those for which it fails. Ctrl-C does not reach jobs in the
# background, so each looks whether the script still runs before it takes another machine.
in_parallel() {
  action=$1 worker=0
  shift
  while [ $worker -lt $logins_max ] && [ $worker -lt $# ]; do
    for each in $(printf '%s\n' "$@" | awk -v all=$logins_max -v own=$worker '(NR - 1) % all == own'); do
      [ -d "$work" ] || break
      rm -f "$work/$each.ok"
      ! "$action" "$each" >"$work/$each.out" 2>&1 || [ ! -d "$work" ] || : >"$work/$each.ok"
    done </dev/null &
    worker=$((worker + 1))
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
  [ $# = 0 ] || note_sessions "$datacenter"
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
    # shellcheck disable=SC2086
    [ -z "$failed" ] || { name_losses "$datacenter" $batch || true; stop "these hosts have refused, or failed:$failed"; }
    # shellcheck disable=SC2086
    check_step "$datacenter" $batch
    size=$((size * 2))
    [ $size -le $((total / 10 + 2)) ] || size=$((total / 10 + 2))
    [ $size -le 50 ] || size=50
  done
}

# soon COMMAND...: repeats it for a minute, until it succeeds. Its last output is in $work/last. The pauses grow, because each
# attempt logs in and starts a program on a server whose problem may be its load.
soon() {
  due=$(($(date +%s) + 60)) next_pause=2
  until "$@" >"$work/last" 2>&1 </dev/null; do
    time_left=$((due - $(date +%s)))
    [ $time_left -gt 0 ] || return 1
    sleep $((next_pause < time_left ? next_pause : time_left))
    [ $next_pause = 8 ] || next_pause=$((next_pause * 2))
  done
}

check_status() {
  ! soon gateways "$1" status || return 0
  printable <"$work/last"
  ask "\"grapevine status\" in $1 has named a problem for a minute. Go on all the same?"
}

# note_sessions DATACENTER: to be called before the first change of a step.
note_sessions() {
  gateways "$1" script-facts sessions >"$work/sessions" 2>"$work/last" </dev/null ||
    say "Warning: the gateways do not list the sessions, so this script cannot tell whether the next change ends one: $(printable <"$work/last")"
}

# name_losses DATACENTER [ADDRESS...]: fails if sessions have ended since the last look. Without addresses, those of all nodes count.
name_losses() {
  if ! soon gateways "$1" script-facts sessions; then
    say "The gateways do not tell whether sessions have ended: $(printable <"$work/last")"
    return 1
  fi
  shift
  awk -v nodes=" ${*:-} " 'FILENAME == ARGV[1] { alive[$1] = 1; next }
    !($1 in alive) && (nodes == "  " || index(nodes, " " $2 " ")) { sub(/^[^ ]* [^ ]* /, "  "); print }' "$work/last" "$work/sessions" >"$work/ended"
  mv "$work/last" "$work/sessions"
  [ -s "$work/ended" ] || return 0
  say 'These sessions have ended during this change, and their locks were released. A program may also have ended its session itself:'
  printable <"$work/ended"
  return 1
}
loss_question='Check the programs of these sessions. The next change may do the same to other clients. Go on?'

# check_step DATACENTER [ADDRESS...]: to be called after each change.
check_step() {
  # A second run would not know the sessions from before this change.
  (check_status "$1") || { name_losses "$@" || true; exit 1; }
  name_losses "$@" || { ask "$loss_question" && note_sessions "$1"; }
}

# It prints one fact in each line: "state STATE", "enabled", "unchecked" and "left SETTINGS".
inspection='
units=/etc/systemd/system data=/var/lib/grapevine-agent
program=$(command -v grapevine) && systemctl cat grapevine-agent.service >/dev/null 2>&1 ||
  { [ $purpose != undo ] || exit 0; echo "the package of Grapevine is not installed"; exit 1; }
[ -w $units ] || { echo "/etc/systemd is read-only, so this machine cannot get the units of Grapevine"; exit 1; }
script=$(dirname "$(realpath "$program")")/consul-unit.sh
older() { echo "its package of Grapevine is older than this script: install the new one"; exit 1; }
[ ! -L $units/multi-user.target.wants/grapevine-agent.service ] || echo enabled
[ ! -s $data/swap-state-sessions ] && [ ! -e /run/grapevine-script.loss ] || echo unchecked
[ $purpose != undo ] || grep -q return_host "$script" || older
if [ -e /etc/grapevine-finished ]; then
  if [ -L $units/consul.service.wants/grapevine-agent.service ] || [ -e $units/grapevine-consul.service ]
  then echo state finishing; else echo state finished; fi
elif systemctl is-active --quiet grapevine; then echo state running
elif systemctl is-active --quiet grapevine-agent; then echo "state $(cat $data/swap-state 2>/dev/null || echo agent)"
else
  left=$("$script" left_out 2>/dev/null) || older
  echo "left $left"
fi'
# A server of Consul beside separate gateways needs no package.
inspect() {
  if awk -v at="$1" '$1 == "consul" && $3 == at { found = 1 } END { exit !found }' "$work/machines"
  then on "$1" true; else on "$1" "purpose=$purpose$inspection"; fi
}

# inspect_all ADDRESS...: changes nothing. Hosts that are down can be left out.
inspect_all() {
  in_parallel inspect "$@"
  for each; do cp "$work/$each.out" "$work/$each.check"; done
  [ -n "$failed" ] || return 0
  for each in $failed; do refused "$each" && say "$each" >>"$work/unfit"; done
  awk 'NR == FNR { unfit[$1] = 1; next } $3 in unfit && $1 != "host" { exit 1 } !($3 in unfit)' "$work/unfit" "$work/machines" >"$work/fit" ||
    stop 'a server cannot be changed. Nothing was done.'
  ask "$(say "$failed" | awk '{ print NF }') of the hosts cannot be changed now. Go on without them?"
  mv "$work/fit" "$work/machines"
}

# check_machines swap|add|finish|undo
check_machines() {
  purpose=$1
  title 'The machines'
  printable <"$work/machines"
  title 'Checking that each has ssh, sudo and the package'
  # shellcheck disable=SC2046
  inspect_all $(awk '{ print $3 }' "$work/machines")
  [ "$1" = swap ] || return 0
  while read -r _ _ each _; do sed -n 's/^left \(..*\)/\1/p' "$work/$each.check"; done <"$work/machines" | printable | sort | uniq -c |
    sed 's/^ *\([0-9]*\) /Warning: on \1 of them, these settings of consul.service do not apply to Grapevine: /'
}

# add_new_hosts DATACENTER: any host can write an address into the catalog, so the script asks before it logs in there.
add_new_hosts() {
  is_chosen "$1" || return 0
  soon gateways "$1" script-facts hosts || stop "the gateways do not list the hosts: $(printable <"$work/last")"
  all_machines | sed 's/^ *# *//' >"$work/known"
  awk -v dc="$1" 'FILENAME == ARGV[1] { known[$3] = 1; next } !known[$1]++ { print "host", dc, $0 }' "$work/known" "$work/last" >"$work/new"
  [ -s "$work/new" ] || return 0
  title 'These hosts have joined since "grapevine migrate init"'
  printable <"$work/new"
  say 'To leave one out, add its line to the list at the top of this script, with # before it.'
  ask 'Take them too?'
  cat "$work/new" >>"$work/machines"
  # shellcheck disable=SC2046
  inspect_all $(awk '{ print $3 }' "$work/new")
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
  file=$(beside "$2")
  for server in $(those server "$1" is_unstarted); do at "$server" "$start_agent" cat "$file"; done
}

# The exit code 4 says that sessions have ended. That output is kept on the server until the operator has been asked, also if this
# script is interrupted.
keep_loss='
code=$? loss=/run/grapevine-script.loss
[ $code != 4 ] || (umask 077 && printf "%s\n" "$said" >>$loss)
[ $code != 0 ] && [ $code != 4 ] || [ ! -e $loss ] || { cat $loss; exit 4; }
printf "%s\n" "$said"; exit $code'

# move_ports DATACENTER FLAG TEST: takes the servers for which that function succeeds. One whose move was interrupted goes first.
# Consul's leader goes last, so that it changes only once.
move_ports() {
  [ -n "$(those server "$1" "$3")" ] || return 0
  leader=$(gateways "$1" script-facts leader 2>/dev/null </dev/null) || leader=
  for server in $(those server "$1" "$3"); do
    case $(state_of "$server"):$server in to-*) rank=1 ;; *:"$leader") rank=4 ;; *) rank=3 ;; esac
    [ $rank = 1 ] || ! has "$server" unchecked || rank=2
    say "$rank $server"
  done >"$work/order"
  note_sessions "$1"
  # shellcheck disable=SC2013
  for server in $(sort -s -k 1,1 "$work/order" | cut -d ' ' -f 2); do
    say "$server"
    moved=0
    change "$server" "$with_token || exit; said=\$(grapevine swap $2 2>&1)$keep_loss" token >"$work/$server.out" 2>&1 || moved=$?
    case $moved in
      0) tell "$server" && check_step "$1" ;;
      4)
        refused "$server"
        (ask "$loss_question") && moved=0
        on "$server" 'rm -f /run/grapevine-script.loss'
        [ $moved = 0 ] || exit 1
        check_status "$1"
        note_sessions "$1"
        ;;
      *) refused "$server" && name_force "$server" "$2" && stop "$server has refused, or failed." ;;
    esac
  done
}

lacks_ports() {
  case $(state_of "$1") in final* | consul-off | finish*) false ;; swapped) has "$1" unchecked ;; *) true ;; esac
}
take_ports() {
  is_chosen "$1" || return 0
  title "Giving the client ports to the gateways of $1"
  move_ports "$1" -take-ports lacks_ports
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
      at "$gateway" "install -D -m 640 -g grapevine /dev/stdin /etc/grapevine.d/tls/$file" cat "$place/$file" >/dev/null
    done
  done
}

# start_gateway ADDRESS FILE
start_gateway() {
  [ -z "$(state_of "$1")" ] || return 0
  title 'Starting a gateway'
  file=$(beside "$2")
  at "$1" "$put"'put /etc/grapevine.d/gateway.hcl grapevine 640
    systemctl --quiet enable --now grapevine || { journalctl --unit=grapevine --output=cat --lines=30; exit 1; }' cat "$file"
}

wait_for() { soon "$@" || stop "a gateway does not serve after a minute: $(printable <"$work/last")"; }
wait_for_api() { wait_for at_url "$1" 'catalog services'; }
is_member() { gateways "$1" script-facts gateways | grep -xF "$2" || { say "$2 has not joined." && false; }; }
wait_for_member() { wait_for is_member "$@"; }

# set_dns_token URL...
set_dns_token() {
  title 'Giving DNS a token'
  if [ -z "${DNS_TOKEN:-}" ]; then
    ask 'DNS_TOKEN is not set, so DNS at the new gateways finds only what the anonymous token may read. Go on?'
    return
  fi
  for each; do say "$DNS_TOKEN" | at_url "$each" 'acl set-agent-token' dns - || stop "$each has not taken the token."; done
}

# make_group DATACENTER REGION SIZE
make_group() {
  title "Making the group $2"
  gateways "$1" script-facts groups >"$work/last" || stop 'the gateways do not list their groups.'
  grep -qxF -e "$2" "$work/last" || gateways "$1" group create -region="$2" || stop 'the group was not made.'
  [ "$3" = 3 ] || gateways "$1" group resize "$2" "$3" || stop "the group has not got $3 servers."
}

show_plan() {
  title 'The plan'
  soon gateways "$1" migrate plan || true
  printable <"$work/last"
}

# list_phases DATACENTER: writes the phase of each rule to $work/phases, without the rule of a rehearsal. It fails if it finds none.
list_phases() {
  gateways "$1" script-facts phases >"$work/phases" || return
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
report_file() { if [ "$(all_machines | awk '$1 !~ /^#/ { print $2 }' | sort -u | grep -c .)" = 1 ]; then say "$2.json"; else say "$1-$2.json"; fi; }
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
  if [ -e "$report" ] && { is_cut_over "$1" || [ -n "$(those host "$1" is_running)" ]; }; then
    say "Kept $report."
    return
  fi
  save_report "$1" "$report"
  grapevine report show "$report"
  ask "Saved $report. The longer clients are active now, the more the comparison can tell. Save it once more, and go on?"
  save_report "$1" "$report"
}

swap_host() { change "$1" "$start_agent" cat "$hosts_file"; }
# swap_hosts DATACENTER [FILE]
swap_hosts() {
  is_chosen "$1" || return 0
  title "Swapping the hosts of $1"
  hosts_file=/dev/null
  [ $# = 1 ] || hosts_file=$(beside "$2")
  # shellcheck disable=SC2046
  in_batches "$1" swap_host $(those host "$1" is_unstarted)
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
    *)
      back=$(typed "$1" 'migrate run -to shadow')
      stop "the diff has found something worse, or could not compare. To let Consul serve all reads again, run $back."
      ;;
  esac
}

# check_consul_is_unneeded DATACENTER FLAG...: without an answer to its question, that command finishes nothing.
check_consul_is_unneeded() {
  datacenter=$1
  shift
  if ! is_cut_over "$datacenter" || grep -qvx final "$work/phases"; then
    stop "the migration is not finished. First run $(typed "$datacenter" "migrate finish${1:+ $*}")."
  fi
  gateways "$datacenter" migrate finish ${1+"$@"} </dev/null >"$work/last" 2>&1 || true
  grep -q '^Consul can be turned off' "$work/last" || stop "Consul may still be needed: $(printable <"$work/last")"
}

# That command stops Consul, and refuses while any datacenter needs it.
finish_servers() {
  is_chosen "$1" || return 0
  title "Turning Consul off on the servers of $1"
  [ -n "$(those server "$1" is_unfinished)" ] || return 0
  check_status "$1"
  note_sessions "$1"
  for server in $(those server "$1" is_unfinished); do
    (at "$server" 'grapevine swap -finish') || { name_losses "$1" || true; exit 1; }
    check_step "$1"
  done
}

finish_host() { change "$1" 'grapevine swap -finish'; }
finish_hosts() {
  is_chosen "$1" || return 0
  title "Letting consul.service run Grapevine on the hosts of $1"
  # shellcheck disable=SC2046
  in_batches "$1" finish_host $(those host "$1" is_unfinished)
}

stop_consul() {
  title "Stopping Consul's servers"
  for server in $(addresses consul "$1"); do at "$server" 'systemctl disable --now consul'; done
}

# name_token DATACENTER ACCESSOR
name_token() {
  title 'Now delete the migration token, which may still write everything'
  say "Run $(typed "$1" "acl token delete -accessor-id=$2")."
}

has_ports() {
  case $(state_of "$1") in joined) has "$1" unchecked ;; '') has "$1" enabled ;; *) true ;; esac
}
# has_clients DATACENTER: whether clients may use its gateways.
has_clients() { [ -n "$(those server "$1" has_ports && those host "$1" is_in_use && those gateway "$1" is_running)" ]; }

roll_back() {
  # Beside servers, gateways that no client uses may never have formed a group, or an earlier run has stopped some.
  has_clients "$1" || { [ -n "$(those server "$1" is_running)" ] && list_phases "$1" >/dev/null 2>&1; } || return 0
  title "Rolling $1 back, so that Consul serves everything"
  soon list_phases "$1" || stop "the gateways do not tell their phases: $(printable <"$work/last")"
  grep -qvx passthrough "$work/phases" || return 0
  gateways "$1" migrate run -to passthrough </dev/null || stop 'the migration was not rolled back, and no machine was changed.'
  ! grep -qxE 'local-reads|cutover' "$work/phases" ||
    ask 'For ten minutes, a watch may still have an index of the gateways. At Consul it would see no change until its wait ends. Go on now?'
}

undo_host() { change "$1" 'grapevine swap -undo' || { name_force "$1" -undo && false; }; }
undo_hosts() {
  has_clients "$1" || return 0
  add_new_hosts "$1"
  title "Giving the hosts of $1 back to Consul's agent"
  # shellcheck disable=SC2046
  in_batches "$1" undo_host $(those host "$1" is_in_use)
}

# A host that was left out may have a light agent, which needs the gateways, also after its next boot.
check_no_host_is_left() {
  [ ! -s "$work/unfit" ] ||
    stop "the gateways keep serving, because these hosts may still use them: $(tr '\n' ' ' <"$work/unfit")
To give a host up, put # before its line at the top of this script."
}

undo_servers() {
  is_chosen "$1" || return 0
  check_no_host_is_left
  title "Giving the client ports back to Consul's servers of $1"
  move_ports "$1" -undo has_ports
}

stop_gateways() {
  is_chosen "$1" || return 0
  check_no_host_is_left
  title "Stopping the gateways of $1"
  for server in $(those server "$1" is_in_use); do at "$server" 'systemctl --quiet disable --now grapevine-agent'; done
  [ -n "$(those gateway "$1" is_running)" ] || return 0
  ask "Now point load balancers, name servers, monitors and backup jobs back at Consul. Stop the gateways?"
  # The first one goes last, because a repetition of this script asks it.
  for gateway in $(those gateway "$1" is_running | sed '1!G;h;$!d'); do at "$gateway" 'systemctl --quiet disable --now grapevine'; done
}

name_leftovers() {
  title 'What is left'
  say "The gateways' files and data directories stay, so swap.sh can begin again. They have secrets, and a copy of Consul's data."
}
name_token_at_consul() { say "If you do not begin again, delete the migration token at Consul: \"consul acl token delete -id=$1\"."; }

# run [DATACENTER...]
run() {
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  trap 'exit 130' HUP INT TERM
  all_machines | awk -v chosen=" ${*:-} " 'NF && $1 !~ /^#/ && (chosen == "  " || index(chosen, " " $2 " "))' >"$work/machines"
  : >"$work/sessions"
  for each; do is_chosen "$each" || stop "this script has no datacenter $each."; done
  ! $has_acls || [ -n "$(token)" ] || stop 'put a management token into CONSUL_HTTP_TOKEN.'
  steps
  [ ! -s "$work/unfit" ] || stop "these hosts were left out: $(tr '\n' ' ' <"$work/unfit")"
  title Done
}
