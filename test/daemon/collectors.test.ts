import { createSocket } from 'node:dgram';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { hostname } from 'node:os';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import packet from 'dns-packet';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';
import { takePortBlock } from '../support/port-block.ts';

/** What three collectors got from one agent: lines of `name:value|type`. */
interface Received {
  statsd: string;
  statsite: string;
  dogstatsd: string;
}

const collectors = ['statsd', 'statsite', 'dogstatsd'] as const;

const closers: (() => void)[] = [];
afterAll(() => {
  for (const close of closers) close();
});

async function udpCollector(onText: (text: string) => void): Promise<number> {
  const socket = createSocket('udp4', (message) => onText(`${message.toString().trimEnd()}\n`));
  await new Promise<void>((resolve) => socket.bind(0, '127.0.0.1', resolve));
  closers.push(() => socket.close());
  return socket.address().port;
}

async function tcpCollector(onText: (text: string) => void): Promise<number> {
  const server: Server = createServer((socket) => socket.on('data', (data) => onText(data.toString())));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  closers.push(() => server.close());
  return (server.address() as AddressInfo).port;
}

/** Sends an agent requests of every kind that Consul measures, and runs it until each collector has what is `awaited`. */
async function collect(
  start: typeof startGateway,
  awaited: (lines: string, kind: keyof Received) => boolean,
): Promise<Received> {
  const received: Received = { statsd: '', statsite: '', dogstatsd: '' };
  const ports = {
    statsd: await udpCollector((text) => (received.statsd += text)),
    statsite: await tcpCollector((text) => (received.statsite += text)),
    dogstatsd: await udpCollector((text) => (received.dogstatsd += text)),
  };
  const agent = await start({
    config: {
      telemetry: {
        statsd_address: `127.0.0.1:${ports.statsd}`,
        statsite_address: `127.0.0.1:${ports.statsite}`,
        dogstatsd_addr: `127.0.0.1:${ports.dogstatsd}`,
        dogstatsd_tags: ['env:test'],
        metrics_prefix: 'con.sul',
      },
    },
  });
  try {
    await use(agent);
    // The tests say what is missing.
    await until(() => collectors.every((kind) => awaited(received[kind], kind)), 30_000).catch(
      () => undefined,
    );
  } finally {
    await agent.stop();
  }
  return received;
}

async function use(agent: AgentProcess): Promise<void> {
  const put = async (path: string, body = ''): Promise<string> =>
    (await fetch(agent.url + path, { method: 'PUT', body })).text();
  const get = async (path: string): Promise<string> => (await fetch(agent.url + path)).text();
  await put('/v1/kv/a', 'x');
  await get('/v1/kv/a');
  await put('/v1/txn', '[{"KV":{"Verb":"set","Key":"b","Value":"eA=="}}]');
  const { ID: session } = JSON.parse(await put('/v1/session/create', '{"TTL":"10s"}')) as { ID: string };
  await put(`/v1/session/renew/${session}`);
  await put(`/v1/session/destroy/${session}`);
  await put('/v1/catalog/register', '{"Node":"other","Address":"192.0.2.1","Service":{"Service":"web api"}}');
  await get('/v1/catalog/service/web%20api');
  await get('/v1/health/service/web%20api');
  await get('/v1/agent/self');
  // The harness waits for Consul with this request, so the gateway must get it too.
  await get(`/v1/internal/ui/node/${agent.nodeName}`);
  await put('/v1/catalog/deregister', '{"Node":"other"}');
  for (const [type, name] of [
    ['A', 'other.node.consul'],
    ['PTR', '1.2.0.192.in-addr.arpa'],
  ] as const) {
    const socket = createSocket('udp4');
    const answered = new Promise((resolve) => socket.once('message', resolve));
    const question = packet.encode({ type: 'query', id: 1, flags: 256, questions: [{ type, name }] });
    socket.send(question, agent.ports.dns, '127.0.0.1');
    await answered;
    socket.close();
  }
}

/** `name|type`, each once. The node's own name differs between agents. */
function kinds(lines: string): ReadonlySet<string> {
  const found = lines.trim().split('\n');
  return new Set(
    found.map((line) => line.replace(/:[^|]*\|/, '|').replaceAll(/(consul|gateway)-\d+/g, 'NODE')),
  );
}

/** What Consul measures of its Raft, its own RPC, its caches, its mesh, its gossip library and the Go runtime. */
const ofConsulsInside =
  /^con\.sul\.(HOST\.)?(consul\.)?(cache|grpc|mesh|leaf-certs|raft|fsm|leader|rpc|client|memberlist|serf\.(events|queue|snapshot)|runtime\.(num_goroutines|malloc_count|free_count|heap_objects))\b/;

/** What its DNS asks of its own catalog. */
const ofConsulsDns = /service\.(not-found|query-tags)|service\.query(\.\|c|\|c.*,service)$/;

/** The manual names these differences from a newer Consul. */
const knownToDiffer = /^con\.sul\.(dns\.query\b|serf\.member\.\w+.*[.:][lw]an\b)/;

const shared = (lines: string): readonly string[] =>
  [...kinds(lines)]
    .map((kind) => kind.replace(`.${hostname()}.`, '.HOST.'))
    .filter((kind) => !ofConsulsInside.test(kind) && !ofConsulsDns.test(kind) && !knownToDiffer.test(kind))
    .toSorted();

describeRealConsul('collectors of metrics', () => {
  let consul: Received;
  let gateway: Received;

  beforeAll(async () => {
    // The metric of the last request, and after it a gauge that comes every second.
    consul = await collect(startRealConsul, (lines) => /dns\.ptr_query.*runtime\.alloc_bytes/s.test(lines));
    gateway = await collect(startGateway, (lines, kind) => {
      const here = new Set(shared(lines));
      return shared(consul[kind]).every((each) => here.has(each));
    });
  });

  test.each(collectors)('%s gets the names and types of a real Consul', (kind) => {
    expect(shared(consul[kind]).length).toBeGreaterThan(20);
    const here = shared(gateway[kind]);
    expect(shared(consul[kind]).filter((each) => !here.includes(each))).toEqual([]);
  });

  test('newer versions of Consul name requests after their endpoint', () => {
    expect([...kinds(gateway.statsd)]).toContain('con.sul.api.http.GET.v1_kv_|ms');
    expect([...kinds(gateway.dogstatsd)]).toContain('con.sul.api.http|ms|#env:test,method:GET,path:v1_kv_');
  });

  test('each request is one sample, in milliseconds', () => {
    const samples = gateway.statsd.match(/^con\.sul\.api\.http\.PUT\.v1_txn:([\d.]+)\|ms$/gm);
    expect(samples).toHaveLength(1);
    expect(Number(samples?.[0]?.replace(/.*:|\|ms/g, ''))).toBeGreaterThan(0.05);
  });
});

test('a collector that comes later gets metrics from then on, and the gateway starts without it', async () => {
  const block = await takePortBlock();
  closers.push(() => void block.release());
  const port = block.port(0);
  const gateway = await startGateway({ config: { telemetry: { statsite_address: `127.0.0.1:${port}` } } });
  try {
    const text = await new Promise<string>((resolve) => {
      const server = createServer((socket) => socket.once('data', (data) => resolve(data.toString())));
      server.listen(port, '127.0.0.1');
      closers.push(() => server.close());
    });
    expect(text).toMatch(/^consul\./m);
  } finally {
    await gateway.stop();
  }
}, 30_000);
