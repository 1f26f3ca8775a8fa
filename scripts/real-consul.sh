#!/usr/bin/env bash
# Prints the path of a Consul binary, for the demo, the tests and the benchmarks.
#
#   1. $CONSUL_BIN, where it is set;
#   2. `consul` on PATH, where that is not a link to Grapevine;
#   3. the binary that an earlier call has fetched;
#   4. Debian's package of Consul 1.8.7, on Debian and while its mirror has that package;
#   5. HashiCorp's release, unless the argument is --no-release.
#
# Both downloads are checked, and unpacked into a cache directory. So nothing is installed, and root is not needed.
#
# Environment: CONSUL_BIN                 use this binary and look no further
#              GRAPEVINE_CACHE_DIR        where to unpack (default: ${XDG_CACHE_HOME:-~/.cache}/grapevine)
#              GRAPEVINE_DEBIAN_MIRROR    a Debian mirror, where apt's own sources name none
#              GRAPEVINE_CONSUL_RELEASES  a mirror of HashiCorp's releases
#
# Exit code 0: the path is on stdout. 1: no binary can be had; stderr says what to do.
set -euo pipefail

fail() {
  printf 'real-consul: %s\n' "$1" >&2
  printf 'real-consul: install Consul and put it on PATH, or set CONSUL_BIN to a consul binary.\n' >&2
  exit 1
}

# Grapevine takes Consul's place under its name, and says so when asked for its version.
is_grapevine() {
  case $("$1" version 2>/dev/null </dev/null || true) in *Grapevine*) return 0 ;; *) return 1 ;; esac
}

if [ -n "${CONSUL_BIN:-}" ]; then
  [ -x "$CONSUL_BIN" ] || fail "CONSUL_BIN is set to '$CONSUL_BIN', which is not an executable file"
  ! is_grapevine "$CONSUL_BIN" || fail "CONSUL_BIN is set to '$CONSUL_BIN', which is Grapevine"
  printf '%s\n' "$CONSUL_BIN"
  exit 0
fi
while IFS= read -r on_path; do
  is_grapevine "$on_path" && continue
  printf '%s\n' "$on_path"
  exit 0
done < <(type -ap consul || true)

cache="${GRAPEVINE_CACHE_DIR:-${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/grapevine}"
debian="$cache/consul-1.8.7"
for fetched in "$debian/root/usr/bin/consul" "$cache/consul-1.21.4/consul"; do
  [ -x "$fetched" ] || continue
  printf '%s\n' "$fetched"
  exit 0
done

scripts=$(dirname "$0")
if why_not_debian=$("$BASH" "$scripts/debian-consul.sh" "$debian" 2>&1); then
  printf '%s\n' "$debian/root/usr/bin/consul"
  exit 0
fi

# The machine's own Node may be too old to run TypeScript.
node="$scripts/../node_modules/.bin/node"
if [ "${1:-}" = --no-release ]; then
  remedy="run scripts/real-consul.sh to fetch HashiCorp's release."
elif [ ! -x "$node" ]; then
  remedy="run \"npm install\" first, so that HashiCorp's release can be fetched."
elif NODE_USE_ENV_PROXY=1 "$node" "$scripts/fetch-consul.ts"; then
  exit 0
else
  remedy="GRAPEVINE_CONSUL_RELEASES can name a mirror of HashiCorp's releases."
fi
printf '%s\n' "$why_not_debian" >&2
fail "$remedy"
