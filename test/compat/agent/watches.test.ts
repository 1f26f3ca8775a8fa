import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-watches-'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const watches: Readonly<Record<string, object>> = {
  key: { type: 'key', key: 'a/b c' },
  keyprefix: { type: 'keyprefix', prefix: 'a/' },
  services: { type: 'services' },
  nodes: { type: 'nodes' },
  service: { type: 'service', service: 'web', tag: ['x'], passingonly: true },
  checks: { type: 'checks', service: 'web' },
  state: { type: 'checks', state: 'critical' },
  event: { type: 'event', name: 'deploy' },
  agent_service: { type: 'agent_service', service_id: 'web' },
};

/** What each handler is told once it has seen the last change. */
const lastChange: Readonly<Record<string, string>> = {
  key: 'eA==',
  keyprefix: 'eA==',
  services: '"y"',
  nodes: '"lan"',
  service: '"y"',
  checks: '"y"',
  state: '[]',
  event: 'deploy',
  agent_service: '"y"',
};

/** Changes what every watch looks at, one thing after the other, and collects what the handlers were told last. */
async function told(start: typeof startGateway, name: string): Promise<Readonly<Record<string, unknown>>> {
  const file = (watch: string): string => join(dir, `${name}-${watch}`);
  const agent = await start({
    config: {
      watches: Object.entries(watches).map(([watch, params]) => ({
        ...params,
        args: ['sh', '-c', 'cat > "$1.new"; [ -n "$CONSUL_INDEX" ] && mv "$1.new" "$1"', 'sh', file(watch)],
      })),
    },
  });
  try {
    await change(agent);
    const last = (watch: string): unknown =>
      existsSync(file(watch)) ? JSON.parse(readFileSync(file(watch), 'utf8')) : undefined;
    await until(() =>
      Object.entries(lastChange).every(([watch, text]) => JSON.stringify(last(watch) ?? '').includes(text)),
    );
    return Object.fromEntries(Object.keys(watches).map((watch) => [watch, last(watch)]));
  } finally {
    await agent.stop();
  }
}

async function change(agent: AgentProcess): Promise<void> {
  const put = async (path: string, body: string): Promise<void> => {
    const answer = await fetch(agent.url + path, { method: 'PUT', body });
    expect([path, answer.status]).toEqual([path, 200]);
  };
  const service = { Name: 'web', Port: 80, Check: { TTL: '1h', Status: 'passing' } };
  await put('/v1/agent/service/register', JSON.stringify({ ...service, Tags: ['x'] }));
  await put('/v1/kv/a/b%20c', 'x');
  await put('/v1/event/fire/other', '');
  await put('/v1/event/fire/deploy', 'now');
  await put('/v1/agent/service/register', JSON.stringify({ ...service, Tags: ['x', 'y'] }));
}

/**
 * The fields and their values, without what differs between two agents. The definition of a check in the catalog is empty in
 * both, which Consul writes with all fields.
 */
function shape(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(shape).toSorted();
  if (typeof value !== 'object' || value === null) return value;
  const own =
    /Index$|^(Definition|ID|Node|LTime|CreateIndex|ContentHash|lan|wan|Address)|^consul-|^serfLan|grapevine/;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([name]) => !own.test(name))
      .map(([name, each]) => [name, shape(each)]),
  );
}

describeRealConsul('watches of the configuration', () => {
  test('handlers of every type are told what they are told by a real Consul', async () => {
    const [consul, gateway] = await Promise.all([
      told(startRealConsul, 'consul'),
      told(startGateway, 'gateway'),
    ]);
    for (const watch of Object.keys(watches)) {
      expect({ [watch]: shape(gateway[watch]) }).toMatchObject({ [watch]: shape(consul[watch]) as object });
    }
  });
});

test('an HTTP handler is sent each change, with the index and its own headers, and a reload begins anew', async () => {
  const requests: { method: string; headers: IncomingHttpHeaders; body: string }[] = [];
  const handler = createServer((req, res) => {
    let body = '';
    req.on('data', (chunk: Buffer) => (body += chunk.toString()));
    req.on('end', () => {
      requests.push({ method: req.method ?? '', headers: req.headers, body });
      res.end();
    });
  });
  await new Promise<void>((resolve) => handler.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(handler.address() as AddressInfo).port}/told`;
  const http = { path: url, method: 'PUT', header: { 'X-Mine': ['a'] }, timeout: '5s' };
  const gateway = await startGateway({
    config: { watches: [{ type: 'key', key: 'k', handler_type: 'http', http_handler_config: http }] },
  });
  const untilRequests = async (count: number): Promise<void> => {
    while (requests.length < count) await new Promise((resolve) => setTimeout(resolve, 20));
  };
  try {
    await untilRequests(1);
    expect(requests[0]?.body).toBe('null\n');
    await fetch(`${gateway.url}/v1/kv/k`, { method: 'PUT', body: 'v' });
    await untilRequests(2);
    const pair = JSON.parse(requests[1]?.body ?? '') as { ModifyIndex: number };
    expect(pair).toMatchObject({ Key: 'k', Value: 'dg==', Flags: 0, Session: '' });
    expect(requests[1]).toMatchObject({
      method: 'PUT',
      headers: {
        'x-mine': 'a',
        'content-type': 'application/json',
        'x-consul-index': String(pair.ModifyIndex),
      },
    });
    await fetch(`${gateway.url}/v1/agent/reload`, { method: 'PUT' });
    await untilRequests(3);
    expect(requests[2]?.body).toBe(requests[1]?.body);
  } finally {
    await gateway.stop();
    handler.close();
  }
});
