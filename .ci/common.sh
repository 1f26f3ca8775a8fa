# Sourced by .ci/run and .ci/release: installs what tests need, runs them, and counts the results. It installs packages only on
# Debian and as root. A test that lacks Consul or one of those programs fails. Any other skipped test is named at the end.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

work=$(realpath "$(mktemp -d)")
trap 'wait; rm -rf "$work"' EXIT
mkdir "$work/results"
export GRAPEVINE_REQUIRE_CONSUL=1

duration() { echo "$(($1 / 60)) min $(($1 % 60)) s"; }

# check NAME COMMAND...: runs the command, and keeps its exit code for `finish`.
check() {
  local name=$1 began=$SECONDS code=0
  shift
  echo "--- $name"
  # A command in the background may be killed with its shell.
  echo unfinished >"$work/results/$name.exit"
  "$@" || code=$?
  echo $code >"$work/results/$name.exit"
  echo "--- $name took $(duration $((SECONDS - began)))"
  return $code
}

# tests NAME COMMAND...: as `check`, for a command that passes further arguments to Jest. Each test is counted.
tests() { check "$@" --ci --json --outputFile="$work/results/$1.json"; }

# listed STAGE ARGUMENT...: runs the files that test/stages.json lists under that stage.
listed() { tests "$1" npx jest --selectProjects "$1" --testTimeout=900000 "${@:2}"; }

# Ends the script with the line `N passed, N failed`.
finish() {
  echo "--- all took $(duration $SECONDS)"
  [ ! -e "$work/skipped" ] || cat "$work/skipped"
  node_modules/.bin/node scripts/ci-summary.ts "$work/results"
  exit
}

# need PACKAGE:PROGRAM...: installs each Debian package whose program, or file, is missing.
need() {
  local each missing=()
  for each; do command -v "${each#*:}" >/dev/null || [ -e "${each#*:}" ] || missing+=("${each%%:*}"); done
  [ ${#missing[@]} -gt 0 ] || return 0
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "Install these Debian packages, or their equivalents, and run this again: ${missing[*]}" >&2
    return 1
  fi
  { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"; } >/dev/null
}

# Prometheus scrapes a fleet, and checks alert rules and dashboards. It is taken out of its package, which would start a server.
unpack_prometheus() {
  command -v promtool >/dev/null && command -v prometheus >/dev/null && return
  [ "$(id -u)" != 0 ] || apt-get update -qq
  (cd "$work" && apt-get download -qq -o APT::Sandbox::User="$(id -un)" prometheus && dpkg -x prometheus_*.deb debian) &&
    PATH="$PATH:$work/debian/usr/bin"
}

# The machines of a drill reach each other by ssh. Its server is taken out of its package too.
need_ssh() {
  need openssh-client:ssh sudo:sudo libwrap0:/usr/share/doc/libwrap0 || return
  command -v sshd >/dev/null && return
  (cd "$work" && apt-get download -qq -o APT::Sandbox::User="$(id -un)" openssh-server && dpkg -x openssh-server_*.deb debian) &&
    PATH="$PATH:$work/debian/usr/sbin"
}

# Puts the Node of package.json on the PATH, and an npm that does not look for a compiler, unless the machine has it. Debian's is older.
install_node() {
  local tools="$work/tools" oldest
  oldest=$(sed -n 's/.*"node": ">=\(.*\)".*/\1/p' package.json)
  [ "$(node -p 'parseInt(process.versions.node)')" -lt "$oldest" ] || return 0
  mkdir "$tools"
  echo '{ "private": true, "allowScripts": { "node": true } }' >"$tools/package.json"
  npm install --no-audit --no-fund --prefer-offline --prefix "$tools" "node@$oldest" npm@11 && PATH="$tools/node_modules/.bin:$PATH"
}

# Installs what all stages need, and builds the program. Ends the script if that fails.
install_and_build() {
  need nodejs:node npm:npm git:git gcc:cc libc6-dev:/usr/include/errno.h openssl:openssl curl:curl iproute2:ip procps:/bin/kill \
    chromium:chromium shellcheck:shellcheck systemd:systemd-analyze python3-consul:/usr/lib/python3/dist-packages/consul &&
    unpack_prometheus && install_node && npm ci --prefer-offline && CONSUL_BIN=$(scripts/real-consul.sh) ||
    { printf 'FAIL the installation\n0 passed, 1 failed\n' && exit 1; }
  export CONSUL_BIN
  echo "--- the installation took $(duration $SECONDS), and tests run beside $("$CONSUL_BIN" version | sed -n 1p)"
}
