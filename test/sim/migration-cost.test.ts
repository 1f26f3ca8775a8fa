import { expect, test } from '@jest/globals';
import type { Method } from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import { phases, type Phase } from '../../src/state/migration/phases.ts';
import { CostMeter, type Cost } from './lib/cost-meter.ts';
import { orderStep } from './lib/roam.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { mostGates } from '../support/skips.ts';

// What a client's request costs a group of three and its Consul, in counts. The client has an ordinary token, and sends 20 requests
// a second to the servers in turn. A list of the 100 keys has 37 kB, and that of the service 5 kB.

const [keys, count] = [100, 60];
const keyAt = (n: number): string => `${prefix}app/${n % keys}`;
let values = 0;
const newValue = (): string => `${++values}`.padEnd(200, '.');
const registration = (n: number): string =>
  JSON.stringify({
    Node: `host-${n % 10}`,
    Address: '192.0.2.1',
    Service: { Service: 'web', Port: 1 + (++values % 60_000) },
  });

type Request = readonly [Method, string, string?];
const put = (n: number): Request => ['PUT', `/v1/kv/${keyAt(n)}`, newValue()];
let session = '';
const requests = {
  get: (n) => ['GET', `/v1/kv/${keyAt(n)}`],
  health: () => ['GET', '/v1/health/service/web'],
  list: () => ['GET', `/v1/kv/${prefix}app/?recurse`],
  renew: () => ['PUT', `/v1/session/renew/${session}`],
  // Acquires and releases in turn.
  lock: (n) => ['PUT', `/v1/kv/${prefix}lock?${n % 2 === 0 ? 'acquire' : 'release'}=${session}`],
  put,
  // As `put`, but 20 at once.
  burst: put,
  txn: (n) => [
    'PUT',
    '/v1/txn',
    JSON.stringify([{ KV: { Verb: 'set', Key: keyAt(n), Value: btoa(newValue()) } }]),
  ],
  delete: (n) => ['DELETE', `/v1/kv/${keyAt(n)}`],
  cas: (n) => ['PUT', `/v1/kv/${keyAt(n)}?cas=0`, newValue()],
  register: (n) => ['PUT', '/v1/catalog/register', registration(n)],
} satisfies Record<string, (n: number) => Request>;
type RequestKind = keyof typeof requests;

type Limits = readonly [requests: number, kilobytes: number, messages: number, flushes: number];
type OfKinds = Readonly<Record<RequestKind, Limits>>;
type OfWrites = Omit<OfKinds, 'get' | 'health' | 'list' | 'renew'>;

// The limits leave room for background work, such as the slow comparison of all parts, which falls into some measurements only.
/** Consul keeps the sessions until `final`. */
const renew = [1.5, 1, 0.7, 0.2] as const;
const forwardedReads = {
  get: [1.5, 2, 0.7, 0.2],
  health: [1.5, 6, 0.7, 0.2],
  list: [1.5, 40, 0.7, 0.2],
  renew,
} as const;
/** A standby asks its leader before a default read. */
const localReads = {
  get: [0.6, 2, 2, 0.2],
  health: [0.6, 2, 2, 0.2],
  list: [0.6, 2, 2, 0.2],
  renew,
} as const;
const writes = (each: Limits): OfWrites => ({
  put: each,
  burst: each,
  txn: each,
  delete: each,
  cas: each,
  lock: each,
  register: each,
});
/** A deletion is read back for its index, and a registration for the fields that Consul fills in. */
const dualWrites = (messages: number): OfWrites => ({
  ...writes([2.1, 5, messages, 3.6]),
  burst: [0.7, 3, 2.5, 1.2],
  delete: [3, 5, messages, 3.6],
  register: [7.5, 2.2, messages, 3.6],
});
const limits: [Phase, OfKinds][] = [
  ['passthrough', { ...forwardedReads, ...writes([1.6, 0.5, 0.7, 0.2]) }],
  // Only replication brings these writes to the gateways.
  ['mirror', { ...forwardedReads, ...writes([3, 25, 3.2, 2]), register: [6, 4, 3.2, 2] }],
  ['dual', { ...forwardedReads, ...dualWrites(6) }],
  ['shadow', { ...forwardedReads, ...dualWrites(6) }],
  // A registration is announced to the group.
  [
    'local-reads',
    {
      ...forwardedReads,
      // Each server also reads the term key, twice a second at most.
      get: [1.7, 2, 0.7, 0.2],
      health: localReads.health,
      ...dualWrites(6),
      register: dualWrites(9.2).register,
    },
  ],
  [
    'cutover',
    {
      ...localReads,
      ...writes([1.4, 2, 9.2, 3.8]),
      // These keys are new, so each takes a transaction of its own.
      cas: [2, 2, 9.2, 4.8],
      burst: [0.4, 2, 2.8, 0.6],
      register: [2, 2, 7, 3.5],
    },
  ],
  [
    'final',
    {
      ...localReads,
      ...writes([0, 0, 9.2, 3.3]),
      // A standby forwards a renewal, and the leader confirms that it still leads.
      renew: [0, 0, 4.5, 0.2],
      // For a minute after the cutover, Consul is asked for a lock-delay.
      lock: [0.5, 0.1, 9.2, 3.3],
      burst: [0, 0, 2.8, 0.6],
    },
  ],
];

function atSite(phase: Phase, script: (scene: Scene) => Promise<void>): Promise<unknown> {
  const prepared = async (scene: Scene): Promise<void> => {
    const { fleet, pass } = scene;
    const { migration } = fleet;
    migration.links.hasOrdinaryTokens = true;
    await send(scene, 'put', keys, 20);
    await send(scene, 'register', 10, 1);
    const step = async (kind: 'kv' | 'catalog', at: string, to: Phase): Promise<void> => {
      await pass(2000);
      const order = {
        kind,
        prefix: at,
        phase: to,
        reason: 'a test',
        skip: [...mostGates, 'all-keys-copied'],
      };
      expect(await orderStep(fleet, pass, order)).toMatchObject({ result: 'done' });
    };
    const [from, to] = [phases.indexOf('local-reads'), phases.indexOf(phase)];
    for (const next of to < from ? phases.slice(to, from).toReversed() : phases.slice(from + 1, to + 1)) {
      if (next === 'final') for (const each of phases.slice(1)) await step('kv', '', each);
      await step('kv', prefix, next);
      await step('catalog', '', next);
    }
    for (const gateway of fleet.up) must(migration.process(gateway)).serveRenewals();
    const fields = JSON.stringify({ TTL: '60s', NodeChecks: [] });
    must(migration.process(scene.other)).request('PUT', '/v1/session/create', fields, ({ text }) => {
      session = (JSON.parse(text) as { ID: string }).ID;
    });
    await pass(500);
    await script(scene);
  };
  return play(prepared, 3, { gateways: 3, migratesCatalog: true, tombstoneMs: undefined });
}

async function send({ fleet, pass }: Scene, kind: RequestKind, total: number, atOnce: number): Promise<void> {
  const statuses: number[] = [];
  for (let n = 0; n < total; n++) {
    const [method, url, body]: Request = requests[kind](n);
    const server = must(fleet.up[Math.floor(n / atOnce) % fleet.up.length]);
    must(fleet.migration.process(server)).request(method, url, body, ({ status }) => statuses.push(status));
    if ((n + 1) % atOnce === 0) await pass(50);
  }
  while (statuses.length < total) await pass(50);
  expect(new Set(statuses)).toEqual(new Set([200]));
}

function excessOf(
  kind: string,
  cost: Cost,
  [requestsMax, kilobytes, messages, flushes]: Limits,
): readonly string[] {
  return Object.entries({ requests: requestsMax, bytes: 1000 * kilobytes, messages, flushes })
    .map(([name, max]) => ({ name, max, counted: cost[name as keyof Cost] }))
    .filter(({ counted, max }) => counted > max)
    .map(({ name, counted, max }) => `${kind}: ${counted.toFixed(2)} ${name}, of at most ${max}`);
}

test.each(limits)('in %s no kind of request costs more than its limits', async (phase, ofKinds) => {
  const excess: string[] = [];
  await atSite(phase, async (scene) => {
    const meter = new CostMeter(scene);
    const idle = await meter.idle();
    for (const kind of Object.keys(requests) as RequestKind[]) {
      const cost = await meter.perRequest(idle, count, () =>
        send(scene, kind, count, kind === 'burst' ? 20 : 1),
      );
      excess.push(...excessOf(kind, cost, ofKinds[kind]));
    }
  });
  expect(excess).toEqual([]);
});

test('while a server is silent, concurrent reads of the catalog share their requests to Consul', async () => {
  await atSite('local-reads', async (scene) => {
    const { fleet, pass } = scene;
    must(fleet.gateways.find((each) => each !== fleet.group.leader)).crash('killed');
    await pass(1500);
    let checks = 0;
    fleet.migration.links.onRequest = (_, request) => {
      if (request.includes('health/service/web ')) checks += 1;
    };
    await send(scene, 'health', count, 20);
    expect(checks).toBeGreaterThan(0);
    expect(checks).toBeLessThanOrEqual(count / 6);
  });
});
