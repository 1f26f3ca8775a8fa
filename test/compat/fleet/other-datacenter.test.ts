import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { MemberView } from '../../../compat/fleet/fleet-port.ts';
import type { GossipFleet } from '../../../compat/fleet/gossip-fleet.ts';
import { forwardToNearest } from '../../../compat/fleet/other-datacenter.ts';
import type { Method, Reply } from '../../../compat/wire/http.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { Calls, type CallResult } from '../../../src/node/requests/calls.ts';
import type { Endpoint } from '../../../src/wire/endpoint.ts';
import { apiRequest } from '../../support/state.ts';
import { until } from '../../support/until.ts';

// The other gateways never respond to a request with `stuck` in its URL. The response to one with `long` has two parts, which never
// come if the URL also has `slow`.

let fleet: GossipFleet;
let calls: Calls;
let stuck: { queries: number; parts: number };

const memberOf = (datacenter: string): MemberView =>
  ({ state: 'alive', facts: { id: datacenter, name: datacenter, datacenter } }) as unknown as MemberView;

beforeEach(() => {
  stuck = { queries: 0, parts: 0 };
  const slow = new Set<string>();
  const responseTo = (body: Uint8Array): string | undefined => {
    const { id = '', url, partOf = '' } = JSON.parse(Buffer.from(body).toString()) as Record<string, string>;
    if (slow.has(partOf)) return void (stuck.parts += 1);
    if (url === undefined) return '';
    if (url.includes('stuck')) return void (stuck.queries += 1);
    if (url.includes('slow')) slow.add(id);
    return JSON.stringify({
      status: 200,
      headers: {},
      body: '',
      ...(url.includes('long') && { bytes: 600_000 }),
    });
  };
  const ends: ((result: CallResult) => void)[] = [];
  const pool = new Calls({
    nodeId: 'own',
    result: (token, result) => ends[token]?.(result),
    send: (_, message) => {
      const text = message.kind === 'call' ? responseTo(message.body) : undefined;
      if (message.kind === 'call' && text !== undefined)
        pool.receiveReply({ kind: 'call-reply', id: message.id, error: null, body: Buffer.from(text) });
    },
  });
  const call: GossipFleet['call'] = (_, service, body, waitMs) =>
    new Promise((resolve) =>
      pool.call(ends.push(resolve) - 1, {} as Endpoint, service, body, waitMs, { monoMs: 0, wallUs: 0 }),
    );
  calls = pool;
  fleet = { clock: systemClock, self: () => memberOf('dc1'), call } as unknown as GossipFleet;
});
afterEach(() => calls.tick({ monoMs: Infinity, wallUs: 0 }));

function send(datacenter: string, line: string): Promise<Reply | undefined> {
  const [method, path] = line.split(' ') as [Method, string];
  return forwardToNearest(fleet, 'wan', [memberOf(datacenter)], apiRequest(method, `/v1/${path}`)).then(
    ({ reply }) => reply,
    () => undefined,
  );
}

test('long responses that are stuck delay no renewal, no other datacenter, and if they are for watchers no short read', async () => {
  for (let n = 0; n < 20; n++) void send('dc2', 'GET kv/long-slow?index=1');
  await until(() => stuck.parts >= 8);
  expect(await send('dc2', 'GET kv/long')).toMatchObject({ status: 200 });
  for (let n = 0; n < 20; n++) void send('dc2', 'GET kv/long-slow');
  await until(() => stuck.parts >= 16);
  expect(await send('dc2', 'PUT session/renew/id')).toMatchObject({ status: 200 });
  expect(await send('dc3', 'GET kv/long')).toMatchObject({ status: 200 });
  expect(stuck.parts).toBe(16);
});

test('blocking queries beyond 40,000 are refused, and a renewal in that datacenter is still served', async () => {
  for (let n = 0; n < 40_000; n++) void send('dc2', 'GET kv/stuck?index=1');
  await until(() => stuck.queries === 40_000);
  expect(await send('dc2', 'GET kv/a?index=1')).toMatchObject({ status: 429 });
  expect(await send('dc2', 'PUT session/renew/id')).toMatchObject({ status: 200 });
});
