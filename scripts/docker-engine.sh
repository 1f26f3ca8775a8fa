#!/usr/bin/env bash
# Runs a command with a private Docker engine, on a machine that has none and reaches only Debian's and npm's packages.
#
#   scripts/docker-engine.sh DIRECTORY COMMAND...
#
# The first call fills DIRECTORY, which takes minutes and 3 GB. Later calls reuse it, with its images. Remove it after a change of
# package-lock.json. Needs root on Debian, mmdebstrap, iproute2 and npm. The engine does not see /etc, /opt, /run and /usr, so
# neither DIRECTORY nor the checkout may be there.
#
# The engine and the command share a network of their own, without a way out. So nothing can be pulled, and the two base images
# are stand-ins made of Debian's packages:
#   node       with Node and npm from npm's packages, and with local copies of what the Dockerfile installs
#   consul     with the program that scripts/real-consul.sh names, and the user, directories and volume of HashiCorp's image
set -euo pipefail
[ $# -ge 2 ] || { echo "usage: $0 DIRECTORY COMMAND..." >&2 && exit 2; }
project=$(realpath "$(dirname "$0")/..")
place=$(realpath -m "$1")
shift
node_image=$(sed -n 's/^FROM \(node:[^ ]*\)$/\1/p' "$project/Dockerfile")
consul_image=$(sed -n 's/^ *image: \(.*consul:.*\)$/\1/p' "$project/docker-compose.yml")

# One system serves for all: it is saved as base.tar before the engine is installed in it.
fetch_debian() {
  local mirror=${GRAPEVINE_DEBIAN_MIRROR:-$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep '/debian/$' | sed -n 1p)}
  local install='chroot "$1" apt-get install -y -qq --no-install-recommends'
  mmdebstrap --variant=apt --include=libatomic1 --dpkgopt=force-unsafe-io --aptopt='Acquire::Retries "3"' \
    --customize-hook="$install --download-only ca-certificates curl iputils-ping jq netcat-openbsd tini wget" \
    --customize-hook='cp "$1"/var/cache/apt/archives/*.deb node/debs' \
    --customize-hook='tar -C "$1" -cf base.tar --numeric-owner --one-file-system --exclude="*.deb" --exclude="./var/lib/apt/lists/*" .' \
    --customize-hook="$install docker.io docker-cli docker-compose docker-buildx" \
    trixie engine "$mirror"
}

fetch_npm() {
  local major=${node_image//[^0-9]/} koffi
  mkdir -p npm node/usr/local/{bin,npm} node/root
  cp "$project"/{package.json,package-lock.json,.npmrc} npm
  cd npm
  tar -xzf "$(npm pack "node-linux-$(node -p process.arch)@$major")" -C ../node/usr/local --strip-components=1 package/bin/node
  tar -xzf "$(npm pack npm@11)" -C ../node/usr/local/npm --strip-components=1
  ln -s ../npm/bin/npm-cli.js ../node/usr/local/bin/npm
  chmod +x ../node/usr/local/npm/bin/npm-cli.js
  export npm_config_cache=$place/node/root/.npm
  npm ci --ignore-scripts
  # The build also bundles this addon for the other processor.
  koffi=$(node -p 'require("./node_modules/koffi/package.json").version')
  npm pack @koromix/koffi-linux-{x64,arm64}@"$koffi"
  printf 'offline=true\nupdate-notifier=false\nregistry=%s\n' "$(npm config get registry)" >../node/root/.npmrc
  rm -r ../npm
}

describe_images() {
  for deb in node/debs/*.deb; do
    dpkg-deb --field "$deb"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "${deb##*/}" "$(stat -c %s "$deb")" "$(sha256sum <"$deb" | cut -c-64)"
  done >node/debs/Packages
  cat >node/Dockerfile <<'END'
FROM stand-in-base
COPY . /
RUN echo node:x:1000:1000::/home/node:/bin/sh >>/etc/passwd && echo node:x:1000: >>/etc/group && install -d -o node /home/node \
  && echo 'deb [trusted=yes] file:/debs ./' >/etc/apt/sources.list
END
  install -D "$("$project/scripts/real-consul.sh")" consul/consul
  install /dev/stdin consul/docker-entrypoint.sh <<'END'
#!/bin/sh -e
[ -z "$CONSUL_LOCAL_CONFIG" ] || printf '%s\n' "$CONSUL_LOCAL_CONFIG" >/consul/config/local.json
[ "$1" != agent ] || { shift && set -- consul agent -data-dir=/consul/data -config-dir=/consul/config "$@"; }
[ "$1" = consul ] && [ "$(id -u)" = 0 ] || exec "$@"
chown 100:1000 /consul/data
exec setpriv --reuid=100 --regid=1000 --clear-groups "$@"
END
  cat >consul/Dockerfile <<END
FROM $node_image
RUN apt-get update && apt-get install -y --no-install-recommends curl && install -d -o 100 -g 1000 /consul/config /consul/data
COPY consul /bin/
COPY docker-entrypoint.sh /usr/local/bin/
ENV CHECKPOINT_DISABLE=1
VOLUME /consul/data
ENTRYPOINT ["docker-entrypoint.sh"]
END
}

fetch() {
  mkdir -p "$place" && cd "$place"
  rm -rf engine node npm consul client
  mkdir -p node/debs client/{bin,cli-plugins}
  fetch_debian
  (fetch_npm)
  describe_images
  ln -s "$place"/engine/usr/libexec/docker/cli-plugins/* client/cli-plugins
  ln -s "$place/engine/usr/bin/docker" client/bin
  echo 'nameserver 127.0.0.1' >engine/etc/resolv.conf
  echo '127.0.0.1 localhost' >engine/etc/hosts
  touch fetched
}

# All its mounts and processes end with it.
start_engine() {
  env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin unshare --mount --pid --kill-child --mount-proc sh -ec '
    for each in run opt; do mount -t tmpfs none /$each; done
    for each in etc usr; do mount --bind "$0/engine/$each" /$each; done
    exec tini-static -- dockerd "$@"' "$place" \
    --host="$DOCKER_HOST" --data-root="$place/data" --dns=127.0.0.1 --cgroup-parent="$cgroup" >"$place/engine.log" 2>&1 </dev/null &
  engine=$!
  trap stop_engine EXIT
  local deadline=$((SECONDS + 300))
  until docker version >/dev/null 2>&1; do
    if ! kill -0 "$engine" 2>/dev/null || [ $SECONDS -gt $deadline ]; then
      echo "docker-engine: the engine did not start. The end of $place/engine.log:" >&2
      tail "$place/engine.log" >&2
      exit 1
    fi
    sleep 1
  done
}

stop_engine() {
  kill $(ps -o pid= --ppid "$engine") 2>/dev/null || true
  timeout 60 tail --pid="$engine" -f /dev/null || kill -KILL "$engine"
  find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -delete 2>/dev/null || true
}

make_images() {
  docker import --change 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin' "$place/base.tar" stand-in-base
  docker build --quiet --tag "$node_image" "$place/node"
  docker build --quiet --tag "$consul_image" "$place/consul"
}

if [ -z "${GRAPEVINE_ENGINE_NETWORK:-}" ]; then
  [ -e "$place/fetched" ] || (fetch) >&2
  GRAPEVINE_ENGINE_NETWORK=1 exec unshare --net "$0" "$place" "$@"
fi

ip link set lo up
export DOCKER_HOST=unix://$place/docker.sock DOCKER_CONFIG=$place/client PATH=$place/client/bin:$PATH
# A relative name keeps the containers inside the caller's limits.
cgroup=grapevine-engine-$$-containers
start_engine
docker image inspect "$consul_image" >/dev/null 2>&1 || make_images >&2
"$@"
