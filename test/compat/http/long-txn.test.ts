import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { callerWith, unrestricted, type Caller } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../compat/acl/rules.ts';
import { txnRoutes } from '../../../compat/routes/txn/txn.ts';
import type { AnswerSteps, Write } from '../../../compat/wire/http.ts';
import { StoreSnapshot } from '../../../src/io/store/snapshot.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { put } from '../../node/machine.ts';
import { inPieces } from '../../support/pieces.ts';
import { apiRequest } from '../../support/state.ts';
import { HttpFixture } from './http-fixture.ts';

let fixture: HttpFixture;

beforeEach(async () => {
  fixture = await new HttpFixture({ routes: txnRoutes }).open();
  for (let key = 0; key < 2000; key++) fixture.machine.step(put(`t/${key}`, `${key}`));
});

afterEach(() => fixture.close());

const op = (Verb: string, Key: string): object => ({ KV: { Verb, Key } });
const reads = [
  op('get', 't/7'),
  op('get-tree', 't/'),
  op('get-tree', 'none/'),
  op('get-tree', 't/9'),
  op('get', 't/999'),
];
const send = (ops: readonly object[]) => fixture.put('/v1/txn', JSON.stringify(ops));

function writeOf(url: string, ops: readonly object[], caller: Caller = unrestricted): Write {
  return txnRoutes[0]?.methods.PUT?.({ ...apiRequest('PUT', url, ops), caller }, fixture.context) as Write;
}

function asCommand(write: Write): string {
  return String(write.reply(fixture.machine.step(write.command).outcome).body);
}

test.each(['/v1/txn', '/v1/txn?pretty'])(
  '%s reads trees in pieces, which show one moment and only what the token may see',
  (url) => {
    const rules = parseRules('key_prefix "t/" { policy = "read" } key_prefix "t/7" { policy = "deny" }');
    if (!rules.ok) throw new Error(rules.error);
    fixture.machine.step({ kind: 'kv-delete-tree', prefix: 't/3' });
    const write = writeOf(url, reads, callerWith(authorizerOf([rules.value], 'deny'), 'a1'));
    const expected = asCommand(write);
    const { pieces } = inPieces(write.evaluate?.(), (nth) =>
      fixture.machine.step(put(`t/${999 - nth}`, 'new')),
    );
    expect(pieces.join('')).toBe(expected);
    expect(expected).not.toContain('"t/7');
    expect(Math.max(...pieces.map((piece) => piece.split('"KV"').length - 1))).toBe(64);
  },
);

test('a small tree is read from the store once for each change', async () => {
  const keysOf = async (): Promise<readonly string[]> => {
    const { Results } = JSON.parse((await send([op('get-tree', 't/199')])).text) as {
      Results: { KV: { Key: string } }[];
    };
    return Results.map(({ KV }) => KV.Key);
  };
  const scans = jest.spyOn(StoreSnapshot.prototype, 'scan');
  const before = [await keysOf(), await keysOf()];
  await send([op('set', 'other')]);
  await keysOf();
  expect([before[0]?.length, before[1], scans.mock.calls.length]).toEqual([11, before[0], 1]);
  await send([op('set', 't/199x'), op('delete', 't/1990')]);
  expect(await keysOf()).toEqual([...must(before[0]).filter((key) => key !== 't/1990'), 't/199x']);
  await send([op('delete-tree', 't/')]);
  expect(await keysOf()).toEqual([]);
  scans.mockRestore();
});

test('a tree that changes while it is read is not kept', async () => {
  const write = writeOf('/v1/txn', [op('get-tree', 't/'), op('get-tree', 't/1999')]);
  const steps = write.evaluate?.(undefined, fixture.live.trees) as AnswerSteps;
  steps.next();
  await send([op('delete', 't/1999')]);
  inPieces(steps, () => undefined);
  expect((await send([op('get-tree', 't/1999')])).text).toContain('"Results":[]');
});

test('a client gets the long answer with the headers of a read, and no command is made for it', async () => {
  const propose = jest.spyOn(fixture.loop, 'propose');
  const { status, text, headers } = await send(reads);
  expect([status, headers['x-consul-knownleader'], headers['x-consul-index']]).toEqual([
    200,
    'true',
    undefined,
  ]);
  expect(text).toBe(asCommand(writeOf('/v1/txn', reads)));
  expect(propose).not.toHaveBeenCalled();
});

test.each([
  op('get', 'none'),
  op('get-tree', ''),
  op('odd', 'a'),
  { Node: { Verb: 'get', Node: { Node: 'none' } } },
])('a failed %j behind a large tree is all that the client is told', async (last) => {
  const ops = [...reads, last];
  expect(await send(ops)).toMatchObject({ status: 409, text: asCommand(writeOf('/v1/txn', ops)) });
});

test.each([
  { limit: '50,000 keys', prefix: 't/', times: 25 },
  { limit: '32 MiB', prefix: 'large', times: 67 },
])(
  'beyond $limit of trees a transaction that writes is refused, and one that reads is not',
  async ({ prefix, times }) => {
    fixture.machine.step(put('large', 'x'.repeat(500_000)));
    const trees = Array.from({ length: times + 1 }, () => op('get-tree', prefix));
    const { status, text } = await send([...trees, op('set', 'written')]);
    expect(status).toBe(409);
    expect(JSON.parse(text)).toEqual({
      Results: null,
      Errors: [{ OpIndex: times, What: expect.stringContaining('may read 50000 keys and 32 MiB') }],
    });
    expect(fixture.machine.store.get(Kind.kv, 'written')).toBeUndefined();
    expect((await send(trees)).status).toBe(200);
  },
  30_000,
);
