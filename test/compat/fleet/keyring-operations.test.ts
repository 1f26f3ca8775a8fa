import { beforeEach, expect, test } from '@jest/globals';
import { runKeyringOperation, type KeyringPeers } from '../../../compat/fleet/keyring-operations.ts';
import type { CallResult } from '../../../src/node/requests/calls.ts';

const bytes = (value: object): Uint8Array => Buffer.from(JSON.stringify(value));
const has = (node: string) => ({ node, ok: true, keys: ['k'], primary: 'k' }) as const;

let called: string[];
let answers: Record<string, CallResult>;
let orders: KeyringPeers;

beforeEach(() => {
  called = [];
  answers = { b: { ok: true, body: bytes(has('b')) }, z: { ok: true, body: bytes(has('z')) } };
  const member = (id: string, datacenter: string, name = id) => ({ id, name, datacenter });
  orders = {
    datacenter: 'dc1',
    failed: () => [],
    own: () => has('a'),
    others: (pool) =>
      pool === 'lan' ? [member('b', 'dc1')] : [member('b', 'dc1', 'b.dc1'), member('z', 'dc2', 'z.dc2')],
    call: (nodeId, _body, pool) => {
      called.push(`${pool} ${nodeId}`);
      return Promise.resolve(answers[nodeId] as CallResult);
    },
  };
});

test('every gateway is asked once, and the report of each pool contains it with its name there', async () => {
  expect(await runKeyringOperation(orders, { kind: 'install', key: 'k' })).toEqual([
    { pool: 'lan', asked: 2, answers: [has('a'), has('b')] },
    { pool: 'wan', asked: 3, answers: [has('a.dc1'), has('b.dc1'), has('z.dc2')] },
  ]);
  expect(called).toEqual(['lan b', 'wan z']);
});

test('a list of the LAN pool asks only its members', async () => {
  expect(await runKeyringOperation(orders, { kind: 'list', localOnly: true })).toHaveLength(1);
  expect(called).toEqual(['lan b']);
});

test('a gateway without a readable answer is reported as failed', async () => {
  answers = { b: { ok: false, error: 'no answer in time' }, z: { ok: true, body: bytes({ node: 1 }) } };
  const [lan, wan] = await runKeyringOperation(orders, { kind: 'install', key: 'k' });
  expect(lan?.answers[1]).toEqual({ node: 'b', ok: false, error: 'no answer in time' });
  expect(wan?.answers[2]).toEqual({ node: 'z.dc2', ok: false, error: 'its answer cannot be read' });
});

test.each([
  ['use', 'k', ['c'], has('b'), 'force-leave'],
  ['remove', 'old', ['c'], has('b'), 'force-leave'],
  ['use', 'k', [], { ...has('b'), keys: ['old'] }, 'lacks the key'],
  ['remove', 'old', [], { ...has('b'), primary: 'old' }, 'still encrypts'],
] as const)(
  '%s of %s changes nothing while it would lock a gateway out (failed: %j)',
  async (kind, key, failed, b, why) => {
    const ran: string[] = [];
    const own: KeyringPeers['own'] = (order) => {
      ran.push(order.kind);
      return has('a');
    };
    answers['b'] = { ok: true, body: bytes(b) };
    const [lan] = await runKeyringOperation({ ...orders, own, failed: () => failed }, { kind, key });
    expect(lan?.asked).toBe(2 + failed.length);
    expect(JSON.stringify(lan)).toContain(why);
    expect(ran).not.toContain(kind);
    answers['b'] = { ok: true, body: bytes(has('b')) };
    await runKeyringOperation({ ...orders, own }, { kind, key });
    expect(ran).toContain(kind);
  },
);
