#!/bin/sh
# The image's entry point. It takes Grapevine's commands, and the commands and variables that users of hashicorp/consul give.
set -eu

# Until the program runs there is nothing to shut down.
trap 'exit 143' TERM
trap 'exit 130' INT

# Read by cli/agent/in-image.ts, which chooses between them once the configuration is known.
export GRAPEVINE_IMAGE_VOLUMES=/var/lib/grapevine:/consul/data
config_dir=${CONSUL_CONFIG_DIR:-/consul/config}

program=grapevine
case ${1:-} in
consul | grapevine) program=$1 && shift ;;
# Commands of Grapevine that are also the names of common programs.
agent | info | join | login | watch) ;;
*) if [ -f "$(command -v -- "${1:-}")" ]; then program=; fi ;;
esac

# A mounted directory is often not this user's. /dev/shm can be written even where the root is read-only.
local_config=
if [ -n "${CONSUL_LOCAL_CONFIG:-}" ] && ! (printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config_dir/local.json") 2>/dev/null; then
  if [ -z "$program" ]; then
    echo "==> CONSUL_LOCAL_CONFIG cannot be written to $config_dir/local.json. Let user $(id -u) write there, or use the command \`agent\`." >&2
    exit 1
  fi
  local_config=$(mktemp -p /dev/shm --suffix=.json CONSUL_LOCAL_CONFIG.XXXXXX)
  printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$local_config"
fi

[ -n "$program" ] || exec "$@"

# The IPv4 address of the interface that a variable names.
address_of() {
  node -e '
    const [, variable] = process.argv, all = os.networkInterfaces();
    const found = all[process.env[variable]]?.find(({ family }) => family === "IPv4");
    if (found) console.log(found.address);
    else console.error(`==> ${variable} names no interface with an IPv4 address. Choose from: ${Object.keys(all).join(", ")}`);
    process.exitCode = found ? 0 : 1;' "$1"
}

# The user's own flags come last, and so win.
if [ "${1:-}" = agent ]; then
  shift
  [ -z "$local_config" ] || set -- "-config-file=$local_config" "$@"
  case " $* " in
  *-config-dir[=\ ]"$config_dir "* | *-config-dir[=\ ]"$config_dir/ "*) ;;
  *) set -- "-config-dir=$config_dir" "$@" ;;
  esac
  [ -z "${CONSUL_DATA_DIR:-}" ] || set -- "-data-dir=$CONSUL_DATA_DIR" "$@"
  if [ -n "${CONSUL_BIND_INTERFACE:-}" ]; then
    address=$(address_of CONSUL_BIND_INTERFACE)
    set -- "-bind=$address" "$@"
  fi
  if [ -n "${CONSUL_CLIENT_INTERFACE:-}" ]; then
    address=$(address_of CONSUL_CLIENT_INTERFACE)
    set -- "-client=$address" "$@"
  fi
  set -- agent "$@"
fi

[ $$ = 1 ] || exec "$program" "$@"

# Linux drops a signal for which process 1 has no handler, and Node has none while it starts. So this shell stays, passes
# signals on, and collects orphans. In a session of its own the program gets a terminal's Ctrl-C once, not twice.
exec 3<&0
setsid "$program" "$@" <&3 3<&- &
child=$!
for signal in TERM INT HUP QUIT USR1 ALRM; do trap "interrupted=1; kill -$signal $child 2>/dev/null || :" $signal; done
while :; do
  interrupted= code=0
  wait $child || code=$?
  [ -n "$interrupted" ] && [ $code -gt 128 ] || exit $code
done
