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
COPY bin bin
COPY ui ui
RUN npm run build

FROM node:26-slim
ENV NODE_ENV=production
WORKDIR /grapevine
COPY package.json LICENSE README.md CHANGELOG.md SECURITY.md ./
COPY docs docs
COPY --from=build /grapevine/dist dist
RUN ln -s /grapevine/dist/bin/grapevine.js /usr/local/bin/grapevine \
  && mkdir -p /var/lib/grapevine && chown node:node /var/lib/grapevine
USER node
# A first start, so that those of the containers find what it compiled.
RUN timeout --preserve-status 5 grapevine agent -dev > /dev/null
VOLUME /var/lib/grapevine
# HTTP, DNS, gossip inside the datacenter and between datacenters
EXPOSE 8500 8600/tcp 8600/udp 8301/tcp 8301/udp 8302/tcp 8302/udp
HEALTHCHECK --interval=10s --timeout=3s --start-period=60s \
  CMD ["node", "-e", "require('http').get('http://127.0.0.1:8500/v1/grapevine/ready', (r) => process.exit(r.statusCode === 200 ? 0 : 1)).on('error', () => process.exit(1))"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["grapevine"]
CMD ["agent", "-server", "-bootstrap", "-data-dir=/var/lib/grapevine", "-client=0.0.0.0"]
