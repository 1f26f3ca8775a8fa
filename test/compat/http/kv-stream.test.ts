import { Agent, request, type IncomingMessage } from 'node:http';
import { createInterface } from 'node:readline';
import { afterEach, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { callerWith, type AccessControl, type Resolution } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../compat/acl/rules.ts';
import type { KeyChangesOptions } from '../../../compat/watch/key-changes.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { put as putCommand } from '../../node/machine.ts';
import { HttpFixture } from './http-fixture.ts';

interface Line {
  readonly Index?: number;
  readonly Entries?: readonly { readonly Key: string; readonly Value: string | null }[];
  readonly Deleted?: readonly string[];
  readonly Error?: string;
}

/** A client of a stream, which keeps a copy of the tree. */
class Follower {
  readonly response: IncomingMessage;
  readonly #lines: AsyncIterator<string>;
  readonly tree = new Map<string, string>();
  index = 0;

  constructor(response: IncomingMessage) {
    this.response = response;
    this.#lines = createInterface({ input: response })[Symbol.asyncIterator]();
  }

  /** Undefined: the stream has ended. */
  async next(): Promise<Line | undefined> {
    const { done, value } = await this.#lines.next();
    if (done === true) return undefined;
    const line = JSON.parse(value) as Line;
    for (const { Key, Value } of line.Entries ?? []) {
      this.tree.set(Key, Buffer.from(Value ?? '', 'base64').toString());
    }
    for (const key of line.Deleted ?? []) this.tree.delete(key);
    this.index = line.Index ?? this.index;
    return line;
  }

  /** Reads up to the next line with an index. */
  async upToDate(): Promise<this> {
    for (;;) {
      const line = await this.next();
      if (line === undefined || line.Error !== undefined) throw new Error(`ended: ${line?.Error}`);
      if (line.Index !== undefined) return this;
    }
  }
}

let gateway: HttpFixture;
const agent = new Agent();
afterEach(() => gateway.close());

async function gatewayWith(
  keyChanges: Partial<KeyChangesOptions> = {},
  dispatcher: NonNullable<ConstructorParameters<typeof HttpFixture>[0]>['dispatcher'] = {},
): Promise<void> {
  gateway = await new HttpFixture({ keyChanges, dispatcher }).open();
}

function stream(path: string, token = ''): Promise<Follower> {
  return new Promise((resolve, reject) => {
    const headers = { 'X-Consul-Token': token };
    request({ host: '127.0.0.1', port: gateway.port, path, headers, agent }, (response) => {
      response.on('error', () => undefined);
      resolve(new Follower(response));
    })
      .on('error', reject)
      .end();
  });
}

const put = (key: string, value: string): Promise<unknown> => gateway.put(`/v1/kv/${key}`, value);
const remove = (path: string): Promise<unknown> => gateway.request(`/v1/kv/${path}`, { method: 'DELETE' });

test('a stream shows the tree, and then each change of it, deletions and transactions included', async () => {
  await gatewayWith();
  await put('app/a', '1');
  await put('other', 'x');
  const follower = await (await stream('/v1/kv/app/?recurse&stream')).upToDate();
  expect(follower.response.headers['content-type']).toBe('application/x-ndjson');
  expect([...follower.tree]).toEqual([['app/a', '1']]);
  await put('other', 'y');
  await put('app/b', '2');
  const { Entries, Index } = (await follower.next()) ?? {};
  const [listed] = JSON.parse((await gateway.request('/v1/kv/app/b')).text) as unknown[];
  expect(Entries).toEqual([listed]);
  expect(Index).toBe(gateway.machine.store.tableIndex(Kind.kv));
  await remove('app/?recurse');
  expect((await follower.next())?.Deleted).toEqual(['app/a', 'app/b']);
});

test('from the index of a list on a client hears of what has changed since, and not of the rest', async () => {
  await gatewayWith();
  for (const key of ['a', 'b', 'c']) await put(`app/${key}`, '1');
  const { index } = await gateway.request('/v1/kv/app/?recurse');
  await put('app/b', '2');
  await remove('app/c');
  const follower = await stream(`/v1/kv/app/?recurse&stream&index=${index}`);
  expect(await follower.next()).toMatchObject({ Entries: [{ Key: 'app/b' }], Deleted: ['app/c'] });
});

test('an index from before the gateway forgot deletions is refused, with what to do', async () => {
  let collectedBelow = 0;
  await gatewayWith({ collectedBelow: () => collectedBelow });
  await put('a', '1');
  const { index } = await gateway.request('/v1/kv/a');
  await remove('a');
  collectedBelow = gateway.machine.store.tableIndex(Kind.kv) + 1;
  const refused = await gateway.request(`/v1/kv/?recurse&stream&index=${index}`);
  expect([refused.status, refused.text]).toEqual([410, expect.stringContaining('without an index')]);
  const follower = await stream(`/v1/kv/?recurse&stream&index=${collectedBelow - 1}`);
  expect(await follower.next()).toEqual({ Index: collectedBelow - 1 });
});

test('behind a load balancer a client also hears of what the other gateway may not have had', async () => {
  await gatewayWith({ hasPeers: () => true });
  await put('late', '1');
  const index = gateway.machine.store.tableIndex(Kind.kv) + 1_000_000;
  expect((await (await stream(`/v1/kv/?recurse&stream&index=${index}`)).upToDate()).tree.get('late')).toBe(
    '1',
  );
});

test('a stream where nothing changes tells its index from time to time', async () => {
  const timers: (() => void)[] = [];
  await gatewayWith({ after: (_ms, work) => (timers.push(work), () => undefined) });
  const follower = await (await stream('/v1/kv/app/?recurse&stream')).upToDate();
  await put('other', 'x');
  while (timers.length === 0) await new Promise((resolve) => setImmediate(resolve));
  timers.shift()?.();
  expect(await follower.next()).toEqual({ Index: gateway.machine.store.tableIndex(Kind.kv) });
});

test('a client sees what its token may see, and is told to begin anew when that changes', async () => {
  const tokens = new Map<string, Resolution>();
  const access: AccessControl = {
    defaultPolicy: 'deny',
    defaultToken: '',
    resolve: (secret) => Promise.resolve(tokens.get(secret) ?? { kind: 'refused', message: 'ACL not found' }),
  };
  const withRules = (text: string): Resolution => {
    const rules = parseRules(text);
    if (!rules.ok) throw new Error(rules.error);
    return { kind: 'caller', caller: callerWith(authorizerOf([rules.value], 'deny'), 'a1') };
  };
  tokens.set('admin', withRules('key_prefix "" { policy = "write" }'));
  tokens.set(
    'client',
    withRules('key_prefix "app/" { policy = "read" } key_prefix "app/secret" { policy = "deny" }'),
  );
  await gatewayWith({}, { access });
  let value = 0;
  const write = (key: string): Promise<unknown> => {
    const body = String((value += 1));
    return gateway.request(`/v1/kv/${key}`, { method: 'PUT', body, headers: { 'X-Consul-Token': 'admin' } });
  };
  await write('app/secret');
  const follower = await (await stream('/v1/kv/app/?recurse&stream', 'client')).upToDate();
  await write('app/secret');
  await write('app/open');
  await follower.upToDate();
  expect([...follower.tree.keys()]).toEqual(['app/open']);
  tokens.set('client', withRules('key_prefix "app/secret" { policy = "read" }'));
  await write('app/open');
  expect((await follower.next())?.Error).toContain('permissions');
  expect(await follower.next()).toBeUndefined();
  expect((await gateway.request('/v1/kv/app/?recurse&stream')).status).toBe(403);
});

test('a client that reads nothing costs a line or two, and has everything when it comes again', async () => {
  await gatewayWith({ rememberedMax: 100 });
  const follower = await (await stream('/v1/kv/?recurse&stream')).upToDate();
  const { index } = follower;
  follower.response.pause();
  const { machine, context } = gateway;
  // More than the buffers of the system hold, and than is remembered of keys.
  for (let round = 0; round < 60; round++) {
    for (let key = 0; key < 30; key++) {
      context.keyChanges.touch(machine.step(putCommand(`k/${key}`, `${round} `.padEnd(20_000))).touched);
    }
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  follower.response.destroy();
  const again = await (await stream(`/v1/kv/?recurse&stream&index=${index}`)).upToDate();
  expect(again.tree.size).toBe(30);
  expect([...again.tree.values()].every((text) => text.startsWith('59 '))).toBe(true);
  while (context.keyChanges.followers > 1) await new Promise((resolve) => setImmediate(resolve));
});

test.each([
  ['a stop of the gateway', () => gateway.context.keyChanges.close()],
  [
    'a step of a migration',
    () =>
      gateway.loop.propose({ kind: 'migration-source', source: { id: 'dc1', timeline: 1 } }, () => undefined),
  ],
])('%s ends a stream whole, so that the client comes again with its index', async (_what, end) => {
  await gatewayWith();
  const follower = await (await stream('/v1/kv/?recurse&stream')).upToDate();
  end();
  expect(await follower.next()).toBeUndefined();
  expect(follower.response.complete).toBe(true);
});

test.each([
  ['/v1/kv/?recurse&stream&consistent', 'cannot be consistent'],
  ['/v1/kv/?recurse&stream&dc=dc2', 'ask one there'],
  ['/v1/kv/?recurse&stream&index=x', 'Invalid index'],
])('GET %s is refused with a word', async (path, words) => {
  await gatewayWith();
  const { status, text } = await gateway.request(path);
  expect([status, text]).toEqual([400, expect.stringContaining(words)]);
});

test('whenever a client is told an index, it has the tree of that moment, however often it comes again', async () => {
  const step = fc.oneof(
    { weight: 6, arbitrary: fc.record({ put: fc.nat(40), value: fc.nat(9) }) },
    { weight: 2, arbitrary: fc.record({ remove: fc.nat(40) }) },
    { weight: 1, arbitrary: fc.constant({ again: true } as const) },
    { weight: 3, arbitrary: fc.constant({ read: true } as const) },
  );
  await gatewayWith();
  const treeNow = (): unknown =>
    [...gateway.machine.store.range(Kind.kv, 't/', 't0')]
      .filter(({ value }) => value !== null)
      .map(({ key }) => key);
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), async (steps) => {
      let follower = await (await stream('/v1/kv/t/?recurse&stream')).upToDate();
      for (const each of steps) {
        if ('put' in each) await put(`t/${each.put}`, String(each.value));
        else if ('remove' in each) await remove(`t/${each.remove}`);
        else if ('again' in each) {
          const { index, tree } = follower;
          follower.response.destroy();
          follower = await stream(`/v1/kv/t/?recurse&stream&index=${index}`);
          for (const [key, value] of tree) follower.tree.set(key, value);
          await follower.upToDate();
          expect([...follower.tree.keys()].toSorted()).toEqual((treeNow() as string[]).toSorted());
        } else {
          await put('t/last', String(Math.random()));
          while (follower.index < gateway.machine.store.tableIndex(Kind.kv)) await follower.upToDate();
          expect([...follower.tree.keys()].toSorted()).toEqual((treeNow() as string[]).toSorted());
        }
      }
      follower.response.destroy();
    }),
    { numRuns: 20 },
  );
});
