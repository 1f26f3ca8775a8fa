import { expect, jest, test } from '@jest/globals';
import { judgeLostLocks, lostLocks, withOversized } from '../../../migration/locks/lost-locks.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { SessionTimers } from '../../../src/state/sessions/timers.ts';
import { topic } from '../../../src/state/topics.ts';
import type { SessionValue } from '../../../src/state/values.ts';
import { FakePhases, LiveGateway, partContext, ruleOf, sourceSettings } from '../../support/live-gateway.ts';
import { putCatalog } from '../reverse/catalog/put-catalog.ts';

const id = '11111111-2222-3333-4444-555555555555';
const plain = {
  id,
  name: '',
  node: 'gateway',
  lockDelayNs: 0,
  behavior: 'release',
  ttl: '',
  nodeChecks: [],
  serviceChecks: null,
} as const;

const twin = (sourceNode: string, ttl: string, ...nodeChecks: readonly string[]): SessionValue => ({
  ...plain,
  paired: true,
  sourceNode,
  atSource: { ttl, nodeChecks, serviceChecks: [] },
});

async function holding(session: SessionValue, bytes = 0): Promise<LiveGateway> {
  const gateway = new LiveGateway();
  const Check = { CheckID: 'alive', Name: 'alive', Status: 'passing' };
  for (const Node of ['gateway', 'db1'])
    await putCatalog(gateway, '/v1/catalog/register', { Node, Address: '127.0.0.9', Check });
  await gateway.propose({ kind: 'session-create', session });
  const mode = { kind: 'acquire', session: id } as const;
  await gateway.propose({ kind: 'kv-put', key: 'leader', flags: 0n, value: new Uint8Array(bytes), mode });
  return gateway;
}

test.each<[string, Phase, Phase, number, SessionValue]>([
  ['a twin', 'shadow', 'local-reads', 0, twin('db1', '', 'alive')],
  ['a twin', 'local-reads', 'cutover', 0, twin('db1', '', 'alive')],
  ['a twin', 'cutover', 'local-reads', 0, twin('db1', '', 'alive')],
  ['a session that Consul does not know', 'cutover', 'local-reads', 1, plain],
  ["a session with only a check of Consul's agent", 'cutover', 'final', 1, twin('db1', '', 'alive')],
  ['the same with a TTL', 'cutover', 'final', 0, twin('db1', '15s', 'alive')],
  ['a session with a check of a gateway', 'cutover', 'final', 0, twin('grapevine-gateway', '', 'alive')],
])('for the lock of %s, the step from %s to %s names %i', async (_, from, to, count, session) => {
  const phases = new FakePhases(ruleOf('kv', '', from), ruleOf('catalog', '', from));
  const context = partContext(await holding(session), phases, sourceSettings('http://127.0.0.1:1'));
  expect(lostLocks(context, { prefix: '', from, to }).count).toBe(count);
});

test('a lock whose session has just ended, and which its owner has yet to release, stops no rollback', async () => {
  const gateway = await holding(twin('db1', '15s'));
  const get = gateway.view.get.bind(gateway.view);
  jest.spyOn(gateway.view, 'get').mockImplementation((kind, key) => {
    const row = get(kind, key);
    return row && kind === Kind.session ? { ...row, value: null } : row;
  });
  const context = partContext(
    gateway,
    new FakePhases(ruleOf('kv', '', 'cutover')),
    sourceSettings('http://127.0.0.1:1'),
  );
  expect(lostLocks(context, { prefix: '', from: 'cutover', to: 'local-reads' }).count).toBe(0);
});

test.each([
  [370 * 1024, { state: 'green', detail: 'held locks keep their holders' }],
  [
    370 * 1024 + 1,
    {
      state: 'red',
      detail: expect.stringContaining('blocks a rollback: shorten "leader" first'),
      keys: ['leader'],
    },
  ],
])('a locked value stops a cutover only if it would block the rollback: %i bytes', async (bytes, finding) => {
  const gateway = await holding(twin('db1', '15s'), bytes);
  const phases = new FakePhases(ruleOf('kv', '', 'local-reads'));
  const context = partContext(gateway, phases, sourceSettings('http://127.0.0.1:1'));
  const locked = lostLocks(context, { prefix: '', from: 'local-reads', to: 'cutover' });
  expect(withOversized(judgeLostLocks(locked, 'cutover'), locked)).toEqual(finding);
});

test('a moved session can be renewed, and does not expire, until its TTL is started', async () => {
  const gateway = await holding({ ...plain, ttl: '10s', ttlStoppedBy: 'gateway-id' });
  const timers = new SessionTimers({ ttlMsOf: () => 10_000, isOwn: () => true });
  timers.restore(gateway.view, 0);
  expect([timers.renew(id, 1000), timers.due(60_000)]).toEqual([true, []]);
  await gateway.propose({ kind: 'session-create', session: { ...plain, ttl: '10s' } });
  timers.onCommit([topic.session(id)], gateway.view, 60_000);
  expect([timers.due(79_999), timers.due(80_000)]).toEqual([[], [id]]);
});
