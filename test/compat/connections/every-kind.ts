import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createSecureServer } from 'node:http2';
import type { AddressInfo, Server } from 'node:net';
import { askJson } from '../../../compat/acl/login/ask-json.ts';
import { runHandler } from '../../../compat/agent/watches/watch-handler.ts';
import { emptyCheck, type CheckDefinition } from '../../../compat/checks/definition.ts';
import { grpcProbe } from '../../../compat/checks/probe-grpc.ts';
import { h2pingProbe } from '../../../compat/checks/probe-h2ping.ts';
import { httpProbe } from '../../../compat/checks/probe-http.ts';
import { tcpProbe } from '../../../compat/checks/probe-tcp.ts';
import type { Probe } from '../../../compat/checks/probe.ts';
import { openClient } from '../../../compat/client/http-client.ts';
import { ask } from '../../../compat/cloud-join/ask.ts';
import type { ConnectionKind } from '../../../compat/connections/kinds.ts';
import { readTlsFiles } from '../../../compat/connections/tls-files.ts';
import { GatewayClient } from '../../../compat/host/gateway-client.ts';
import { Connection } from '../../../migration/consul/http/connection.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { TestAuthority, type CertificatePair } from '../../support/certificates.ts';
import { startProxy, startSocksProxy, type TestProxy } from './proxies.ts';

// Opens every kind of connection in every situation, each by the code that uses it, and prints the kinds that succeed. It runs in a
// network of its own, whose loopback device also has two addresses that a proxy applies to.

const [v4, v6] = ['192.0.2.1', '[2001:db8::1]'];

interface Attempt {
  /** `host:port` */
  readonly at: string;
  readonly scheme?: 'http';
  readonly caFile?: string;
  readonly name?: string;
}

const urlOf = ({ at, scheme }: Attempt): string => `${scheme ?? 'https'}://${at}`;
const caOf = ({ caFile }: Attempt): string | undefined => caFile && readFileSync(caFile, 'utf8');
const filesOf = ({ caFile }: Attempt) =>
  ({ caFile, caPath: undefined, certFile: undefined, keyFile: undefined, minVersion: 'TLSv1.2' }) as const;

async function passes(
  probe: (check: CheckDefinition) => Probe,
  fields: Partial<CheckDefinition>,
  attempt: Attempt,
): Promise<boolean> {
  const run = probe({ ...emptyCheck, ...fields, tlsServerName: attempt.name ?? '' });
  const { status } = await run(new AbortController().signal, readTlsFiles(filesOf(attempt), 'checks'));
  return status === 'passing';
}

/** Each resolves to false or rejects if the connection fails. A login comes first: it must not rely on what another kind has set up. */
const kinds: Readonly<Record<ConnectionKind, (attempt: Attempt) => Promise<unknown>>> = {
  login: (attempt) => askJson(urlOf(attempt), { ca: caOf(attempt) ?? '' }),
  httpCheck: (attempt) => passes((check) => httpProbe(check, 100), { http: urlOf(attempt) }, attempt),
  grpcCheck: (attempt) => passes(grpcProbe, { grpc: attempt.at, grpcUseTls: true }, attempt),
  tcpCheck: (attempt) => passes(tcpProbe, { tcp: attempt.at, tcpUseTls: true }, attempt),
  h2pingCheck: (attempt) => passes(h2pingProbe, { h2ping: attempt.at }, attempt),
  watchHandler: (attempt) =>
    runHandler(
      {
        kind: 'http',
        url: urlOf(attempt),
        method: 'POST',
        header: {},
        timeoutMs: 60_000,
        tlsSkipVerify: false,
      },
      '[]',
      '1',
    ),
  cloud: (attempt) =>
    ask('cloud', '', urlOf(attempt), { tls: { ca: caOf(attempt), servername: attempt.name } }),
  cloudMetadata: (attempt) => ask('cloudMetadata', '', urlOf(attempt)),
  command: async (attempt) => {
    const client = openClient(
      { httpAddr: urlOf(attempt), caFile: attempt.caFile ?? '', tlsServerName: attempt.name ?? '' },
      {},
    );
    return client.ok && (await client.value.request('GET', '/')).ok;
  },
  gateway: async (attempt) => {
    const client = new GatewayClient({ ...filesOf(attempt), serverName: attempt.name });
    return (await client.readiness(urlOf(attempt), 60_000)).kind === 'ready';
  },
  migration: (attempt) => {
    const ca = caOf(attempt);
    return new Connection({
      address: urlOf(attempt),
      tls: { ...(ca && { ca }), ...(attempt.name && { servername: attempt.name }) },
      timeoutMs: 60_000,
      concurrencyMax: 1,
      requestsPerSecondMax: 100,
      attemptsMax: 1,
      clock: systemClock,
      chance: () => 0,
    }).request({ method: 'GET', path: '/', bytesMax: 100 });
  },
};

/** With `proxy`, only the kinds that succeed through it. */
async function succeeding(attempt: Attempt, proxy?: TestProxy): Promise<readonly string[]> {
  const found = [];
  for (const [kind, connect] of Object.entries(kinds)) {
    const isOpen = (await connect(attempt).catch(() => false)) !== false;
    const isCounted = proxy === undefined || proxy.asked.splice(0).length > 0;
    if (isOpen && isCounted) found.push(kind);
  }
  return found.toSorted();
}

async function withEnv<T>(env: Readonly<Record<string, string>>, run: () => Promise<T>): Promise<T> {
  Object.assign(process.env, env);
  return run().finally(() => Object.keys(env).forEach((name) => delete process.env[name]));
}

async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, '::'), 'listening');
  return (server.address() as AddressInfo).port;
}

/** A light agent requires this field of a gateway. The other kinds take any JSON. */
const readiness = '{"commits":0}';

function serve({ certFile, keyFile }: CertificatePair): Promise<number> {
  const options = { cert: readFileSync(certFile), key: readFileSync(keyFile), allowHTTP1: true };
  return portOf(
    createSecureServer(options, (request, response) => {
      request.resume();
      if (!request.url.startsWith('/grpc')) return void response.end(readiness);
      response.setHeader('content-type', 'application/grpc');
      response.addTrailers({ 'grpc-status': '0' });
      response.end(Buffer.from([0, 0, 0, 0, 2, 8, 1]));
    }),
  );
}

const root = new TestAuthority();
const [machine, site, sibling] = [new TestAuthority(root), new TestAuthority(root), new TestAuthority(root)];
process.env['SSL_CERT_FILE'] = machine.caFile;
const names = `subjectAltName=IP:${v4},IP:${v6.slice(1, -1)},IP:127.0.0.1,DNS:localhost,DNS:*.dc1.consul`;
const pinned = site.issueWith('web', names);
const [ofMachine, ofSite, ofSibling, elsewhere, commonName, plain] = [
  await serve(machine.issueWith('web', names)),
  await serve(pinned),
  await serve(sibling.issueWith('web', names)),
  await serve(machine.issueWith('other', 'subjectAltName=IP:192.0.2.9,IP:2001:db8::9,DNS:other.test')),
  await serve(machine.issueWith('localhost', 'basicConstraints=CA:false')),
  await portOf(
    createServer((request, response) => request.resume().on('end', () => response.end(readiness))),
  ),
];
const [proxy, socks] = [await startProxy(), await startSocksProxy()];
const { caFile } = site;
const both = { HTTP_PROXY: proxy.url, HTTPS_PROXY: proxy.url };
const secure = { at: `${v4}:${ofMachine}` };
const insecure = { at: `${v4}:${plain}`, scheme: 'http' } as const;

const results = {
  machine: await succeeding(secure),
  byName: await succeeding({ at: `localhost:${ofMachine}` }),
  ipv6: await succeeding({ at: `${v6}:${ofMachine}` }),
  unknown: await succeeding({ at: `${v4}:${ofSite}` }),
  configured: await succeeding({ at: `${v4}:${ofSite}`, caFile }),
  pinned: await succeeding({ at: `${v4}:${ofSite}`, caFile: pinned.certFile }),
  sibling: await succeeding({ at: `${v4}:${ofSibling}`, caFile }),
  machineBesideConfigured: await succeeding({ ...secure, caFile }),
  wrongName: await succeeding({ at: `localhost:${elsewhere}` }),
  wrongIpv4: await succeeding({ at: `${v4}:${elsewhere}` }),
  wrongIpv6: await succeeding({ at: `${v6}:${elsewhere}` }),
  serverName: await succeeding({ at: `${v4}:${elsewhere}`, name: 'Other.test' }),
  addressAsName: await succeeding({ at: `${v4}:${elsewhere}`, name: '2001:db8::9' }),
  wildcard: await succeeding({ ...secure, name: 'server.dc1.consul' }),
  belowWildcard: await succeeding({ ...secure, name: 'a.server.dc1.consul' }),
  commonName: await succeeding({ at: `localhost:${commonName}` }),
  proxied: await withEnv(both, () => succeeding(secure, proxy)),
  proxiedIpv6: await withEnv(both, () => succeeding({ at: `${v6}:${ofMachine}` }, proxy)),
  proxiedWrongName: await withEnv(both, () => succeeding({ at: `${v4}:${elsewhere}` })),
  proxiedPlain: await withEnv(both, () => succeeding(insecure, proxy)),
  socks: await withEnv({ https_proxy: socks.url }, () => succeeding(secure, socks)),
  socksPlain: await withEnv({ http_proxy: socks.url }, () => succeeding(insecure, socks)),
  exempt: await withEnv({ ...both, NO_PROXY: '192.0.2.0/24' }, () => succeeding(secure, proxy)),
  proxyRefuses: await withEnv({ HTTPS_PROXY: proxy.url.replace('user', 'other') }, () => succeeding(secure)),
};
for (const authority of [root, machine, site, sibling]) authority.remove();
console.log(JSON.stringify(results));
process.exit(0);
