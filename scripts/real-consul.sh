#!/usr/bin/env bash
# Prints the path of a Consul binary, for the demo, the tests and the benchmarks.
#
#   1. $CONSUL_BIN, where it is set;
#   2. `consul` on PATH, where that is not a link to Grapevine;
#   3. Debian's build of Consul 1.8.7 (bullseye). apt fetches it from its usual mirror and checks it against
#      Debian's archive key. It is unpacked into a cache directory, so nothing is installed, and root is not
#      needed. Where the demo had to fetch HashiCorp's release instead (scripts/demo/official-consul.ts), that is taken.
#
# Environment: CONSUL_BIN            use this binary and look no further
#              GRAPEVINE_CACHE_DIR   where to unpack (default: ${XDG_CACHE_HOME:-~/.cache}/grapevine)
#              GRAPEVINE_DEBIAN_MIRROR  a Debian mirror, where apt's own sources name none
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

cache="${GRAPEVINE_CACHE_DIR:-${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/grapevine}/consul-1.8.7"
binary="$cache/root/usr/bin/consul"
if [ -x "$binary" ]; then
  printf '%s\n' "$binary"
  exit 0
fi

released="${cache%/*}/consul-1.21.4/consul"
if [ -x "$released" ]; then
  printf '%s\n' "$released"
  exit 0
fi

for tool in apt-get dpkg-deb flock; do
  command -v "$tool" >/dev/null 2>&1 || fail "no consul on PATH, and no $tool to fetch Debian's package with"
done
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
[ -r "$keyring" ] || fail "no consul on PATH, and no Debian archive key at $keyring to check a download with"

# apt's sources come in two formats; either names the mirror that works from this machine.
debian_mirror() {
  if [ -n "${GRAPEVINE_DEBIAN_MIRROR:-}" ]; then
    printf '%s\n' "$GRAPEVINE_DEBIAN_MIRROR"
    return
  fi
  {
    cat /etc/apt/sources.list.d/*.sources 2>/dev/null | sed -n 's/^URIs:[[:space:]]*//p' | tr -s ' ' '\n'
    cat /etc/apt/sources.list /etc/apt/sources.list.d/*.list 2>/dev/null |
      sed -n 's/^deb[[:space:]]\{1,\}\(\[[^]]*\][[:space:]]*\)\{0,1\}\([^[:space:]]*\).*/\2/p'
  } | grep -m 1 '/debian/\{0,1\}$' || true
}
mirror=$(debian_mirror)
[ -n "$mirror" ] || fail "no consul on PATH, and apt's sources name no Debian mirror (GRAPEVINE_DEBIAN_MIRROR can)"

mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9 # A second caller waits here, and then finds the binary.
if [ ! -x "$binary" ]; then
  work=$(mktemp -d "$cache/fetch.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/lists/partial" "$work/archives/partial" "$work/deb"
  printf 'deb [signed-by=%s] %s bullseye main\n' "$keyring" "$mirror" >"$work/sources.list"
  apt=(apt-get -q
    -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=/dev/null
    -o "Dir::State::Lists=$work/lists" -o "Dir::Cache::archives=$work/archives"
    -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=
    -o "APT::Sandbox::User=$(id -un)" -o Acquire::Languages=none -o Acquire::Check-Valid-Until=false)
  log="$cache/fetch.log"
  if ! { "${apt[@]}" update && cd "$work/deb" && "${apt[@]}" download consul; } >"$log" 2>&1; then
    tail -n 5 "$log" >&2
    fail "Debian's package could not be fetched from $mirror (whole log: $log)"
  fi
  dpkg-deb -x "$work"/deb/consul_*.deb "$work/root" || fail "Debian's package could not be unpacked"
  [ -x "$work/root/usr/bin/consul" ] || fail "Debian's package holds no usr/bin/consul"
  rm -rf "$cache/root"
  mv "$work/root" "$cache/root" # One rename, so that a caller without the lock never sees a part of it.
fi
printf '%s\n' "$binary"
