import type { Socket } from 'node:net';
import type { IncomingMessage } from 'node:http';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { afterEach, expect, test } from '@jest/globals';
import { phases, readerOf, type Phase } from '../../../src/state/migration/phases.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).toReversed()) await end();
});

async function open(phase: Phase): Promise<{ source: FakeServer; port: number; connect: () => FleetClient }> {
  const source = await new FakeServer().open();
  source.set('app/a', 'one');
  const rules = new FakePhases(ruleOf('kv', '', phase), ruleOf('catalog', '', phase));
  const migrating = await new MigratingGateway(source.address, rules).open();
  ends.push(
    () => source.close(),
    () => migrating.close(),
  );
  const { port } = migrating.http;
  const connect = (): FleetClient => {
    const client = new FleetClient(`http://127.0.0.1:${port}`);
    ends.push(() => client.close());
    return client;
  };
  return { source, port, connect };
}

const health = '/v1/health/service/web';
const renewal = '/v1/session/renew/5eed0000-0000-4000-8000-000000000001';
const requests = [
  ['GET', '/v1/kv/app/a'],
  ['GET', '/v1/kv/app/a?consistent'],
  ['GET', '/v1/kv/app/a?index=1&wait=1ms'],
  ['GET', '/v1/kv/app/missing'],
  ['GET', '/v1/kv/app/?recurse'],
  ['PUT', '/v1/kv/app/b', 'two'],
  ['DELETE', '/v1/kv/app/b'],
  ['PUT', '/v1/txn', '[{"KV":{"Verb":"get","Key":"app/a"}}]'],
  ['GET', health],
  ['PUT', '/v1/catalog/register', '{"Node":"db","Address":"192.0.2.1"}'],
  ['PUT', renewal],
] as const;

test.each(phases.slice(0, phases.indexOf('cutover')))(
  'in %s all kinds of requests keep their connections to Consul',
  async (phase) => {
    const { source, connect } = await open(phase);
    const sockets = new Set<Socket>();
    source.bend = (_seen, _res, socket) => void sockets.add(socket);
    for (const [method, path, body] of requests) {
      const client = connect();
      for (let n = 0; n < 10; n++) await client.ask(method, path, body);
    }
    expect(source.seen.length).toBeGreaterThanOrEqual(50);
    expect([...sockets].filter(({ destroyed }) => destroyed).length).toBe(0);
    // A registration is read back by requests in parallel, and a probe of Consul may come at the same time.
    expect(sockets.size).toBeLessThanOrEqual(5);
  },
);

test.each(phases)("in %s only Consul's lists of the catalog leave the plain connection", async (phase) => {
  const { port, connect } = await open(phase);
  const byNode: unknown[] = [];
  const note = (message: unknown): void => {
    const { request } = message as { request: IncomingMessage };
    if (request.socket.localPort === port) byNode.push(request.url);
  };
  subscribe('http.server.request.start', note);
  ends.push(() => unsubscribe('http.server.request.start', note));
  const mayBeLong = [`${health}?dc=dc2`, `${health}?consistent`];
  for (const path of [health, ...mayBeLong, '/v1/kv/app/a']) await connect().get(path);
  for (const path of [renewal, '/v1/catalog/deregister']) await connect().put(path);
  expect(byNode).toEqual(readerOf(phase) === 'here' ? mayBeLong : [health, ...mayBeLong]);
});
