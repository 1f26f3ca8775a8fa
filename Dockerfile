# A gateway in a container. The first stage builds the program from the lock; the second has what it made and no packages.
FROM node:26-slim AS build
WORKDIR /grapevine
COPY package.json package-lock.json .npmrc ./
# No package needs its install script for this, and the program's own would run before its sources are here.
RUN npm ci --ignore-scripts
COPY tsconfig.json ./
COPY scripts/build.ts scripts/bundled-packages.ts scripts/foreign-package.ts scripts/
COPY src src
COPY compat compat
COPY migration migration
COPY daemon daemon
COPY cli cli
COPY bin bin
COPY ui ui
RUN npm run build

FROM node:26-slim
ENV NODE_ENV=production
# As in deploy/systemd/grapevine.service.
ENV NODE_OPTIONS=--max-semi-space-size=16 MALLOC_MMAP_THRESHOLD_=1048576
# Health checks that were written for Consul's image call curl, jq, nc, ping or wget.
# Linux drops a signal for which process 1 has no handler, and Node has none while it starts, so tini is process 1.
RUN if command -v apt-get > /dev/null; then \
    apt-get update && apt-get install -y --no-install-recommends ca-certificates curl iputils-ping jq netcat-openbsd tini wget \
      && rm -rf /var/lib/apt/lists/*; \
  else echo 'Warning: the base image has no apt-get, so tini and the tools for checks are not installed.' && ln -s env /usr/bin/tini; fi
ENV TINI_SUBREAPER=1
WORKDIR /grapevine
COPY package.json LICENSE README.md CHANGELOG.md SECURITY.md ./
COPY docs docs
COPY --from=build /grapevine/dist dist
# HashiCorp's Helm chart calls the entry point by this path.
RUN ln -s /grapevine/dist/bin/grapevine.js /usr/local/bin/grapevine \
  && ln -s /grapevine/dist/bin/docker-entrypoint.js /usr/local/bin/docker-entrypoint.sh \
  && ln -s /grapevine/dist/bin/grapevine.js /bin/consul \
  && install -d -o node -g node /var/lib/grapevine /consul /consul/config /consul/data
USER node
# A first start, so that those of the containers find what it compiled. It stores that after running for 2 s.
RUN grapevine agent -dev > /tmp/first-start & \
  timeout 120 sh -c 'until grep -qs "gateway is running" /tmp/first-start; do sleep 1; done' \
  && sleep 3 && kill $! && wait $! && rm /tmp/first-start
# /consul/data is no volume here, so that the agent can tell whether the user has mounted it.
VOLUME /var/lib/grapevine
# HTTP, DNS, gossip inside the datacenter and between datacenters
EXPOSE 8500 8600/tcp 8600/udp 8301/tcp 8301/udp 8302/tcp 8302/udp
HEALTHCHECK --interval=10s --timeout=20s --start-period=120s \
  CMD ["node", "-e", "const host = require('os').networkInterfaces()[process.env.CONSUL_CLIENT_INTERFACE]?.[0].address ?? '127.0.0.1'; require('http').get(`http://${host}:8500/v1/grapevine/ready`, (r) => process.exit(r.statusCode === 200 ? 0 : 1)).on('error', () => process.exit(1))"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["tini", "--", "docker-entrypoint.sh"]
CMD ["agent", "-server", "-bootstrap", "-ui", "-client=0.0.0.0"]
