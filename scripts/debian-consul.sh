#!/usr/bin/env bash
# For scripts/real-consul.sh: unpacks Debian 11's package of Consul 1.8.7 into DIRECTORY/root. apt fetches it from its usual mirror,
# and checks it against Debian's archive key. Nothing is installed, and root is not needed.
#
#   scripts/debian-consul.sh DIRECTORY
set -euo pipefail
cache=$1
binary="$cache/root/usr/bin/consul"

fail() {
  printf "real-consul: Debian's package: %s\n" "$1" >&2
  exit 1
}

for tool in apt-get dpkg-deb flock; do
  command -v "$tool" >/dev/null 2>&1 || fail "there is no $tool to fetch it with"
done
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
[ -r "$keyring" ] || fail "there is no Debian archive key at $keyring to check a download with"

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
[ -n "$mirror" ] || fail "apt's sources name no Debian mirror (GRAPEVINE_DEBIAN_MIRROR can)"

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
    fail "it could not be fetched from $mirror (whole log: $log)"
  fi
  dpkg-deb -x "$work"/deb/consul_*.deb "$work/root" || fail "it could not be unpacked"
  [ -x "$work/root/usr/bin/consul" ] || fail "it has no usr/bin/consul"
  rm -rf "$cache/root"
  mv "$work/root" "$cache/root" # One rename, so that a caller without the lock never sees a part of it.
fi
