import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { batchesOf } from '../../src/kernel/batches.ts';
import { Slots } from '../../src/kernel/slots.ts';
import type { FleetClient } from '../../test/support/fleet-client.ts';
import { readSettings } from '../../test/support/micronaut-reads.ts';

/** One size of a site. */
export interface Size {
  /** The smaller of the two counts. */
  readonly count: number;
  /** Adds the entries with these numbers. */
  grow(numbers: readonly number[]): Promise<unknown>;
  /** Changes one entry. */
  change(turn: number): Promise<unknown>;
  /** Removes all entries. */
  clear(numbers: readonly number[]): Promise<unknown>;
}

export interface Server {
  readonly url: string;
  readonly token: string;
  readonly api: FleetClient;
}

/** Each function makes one size, for one use. */
export function sizesOf({ url, token, api }: Server): Readonly<Record<string, () => Size>> {
  const slots = new Slots(8);
  const send = async (method: string, path: string, body?: unknown): Promise<string> => {
    const { status, text } = must(
      await slots.run(() => api.ask(method, `/v1/${path}`, JSON.stringify(body))),
    );
    if (status !== 200) throw new Error(`${path}: ${status} ${text}`);
    return text;
  };
  const put = (path: string, body?: unknown): Promise<string> => send('PUT', path, body);
  const each = (work: (n: number) => Promise<unknown>) => (numbers: readonly number[]) =>
    Promise.all(numbers.map(work));
  const inTxns = (opsOf: (n: number) => readonly object[]) => async (numbers: readonly number[]) => {
    for (const some of batchesOf(numbers, 30)) await put('txn', some.flatMap(opsOf));
  };
  const node = (Node: string) => ({ Node, Address: '10.0.0.1' });
  const instance = (Node: string, ID: string, Service: string) => ({
    Service: { Verb: 'set', Node, Service: { ID, Service } },
  });
  const newSession = async (): Promise<string> =>
    (JSON.parse(await put('session/create', { TTL: '1h', LockDelay: '1ms' })) as { ID: string }).ID;

  /** `wait` makes one blocking query, and returns the next index. Each change wakes `keyOf`'s watchers. */
  const watchers = (
    keyOf: (n: number) => string,
    wait: (key: string, index: number) => Promise<number>,
  ): Size => {
    const watching = new Set<Promise<void>>();
    let isOver = false;
    const watch = async (key: string): Promise<void> => {
      // oxlint-disable-next-line no-unmodified-loop-condition -- `clear` sets it.
      for (let index = 0; !isOver;) index = await wait(key, index);
    };
    return {
      count: 100,
      grow: async (numbers) => {
        await each((n) => put(`kv/${keyOf(n)}`, 'first'))(numbers);
        for (const n of numbers) {
          watching.add(watch(keyOf(n)));
          await sleep(2);
        }
      },
      change: (turn) => put(`kv/${keyOf(0)}`, turn),
      clear: async (numbers) => {
        isOver = true;
        await each((n) => send('DELETE', `kv/${keyOf(n)}`))(numbers);
        await Promise.all(watching);
      },
    };
  };

  return {
    'agent-services': () => {
      const register = (n: number, Port = 9100) =>
        put('agent/service/register', { ID: `t${n}`, Name: 'exporter', Port });
      return {
        count: 150,
        grow: each(register),
        change: (turn) => register(0, 1000 + turn),
        clear: each((n) => put(`agent/service/deregister/t${n}`)),
      };
    },
    'agent-checks': () => ({
      count: 150,
      grow: each((n) =>
        put('agent/check/register', { ID: `c${n}`, Name: 'job', TTL: '1h', Status: 'passing' }),
      ),
      change: (turn) => put(`agent/check/${turn % 2 === 0 ? 'warn' : 'pass'}/c0`),
      clear: each((n) => put(`agent/check/deregister/c${n}`)),
    }),
    'node-instances': () => ({
      count: 150,
      grow: async (numbers) => {
        await put('catalog/register', node('big'));
        await inTxns((n) => [instance('big', `i${n}`, `app${n % 15}`)])(numbers);
      },
      change: (turn) =>
        put('catalog/register', {
          ...node('big'),
          Service: { ID: 'i0', Service: 'app0', Port: 1000 + turn },
        }),
      clear: () => put('catalog/deregister', { Node: 'big' }),
    }),
    'service-instances': () => ({
      count: 150,
      grow: inTxns((n) => [{ Node: { Verb: 'set', Node: node(`n${n}`) } }, instance(`n${n}`, 'web', 'web')]),
      change: (turn) =>
        put('catalog/register', { ...node('n0'), Service: { ID: 'web', Service: 'web', Port: 1000 + turn } }),
      clear: inTxns((n) => [{ Node: { Verb: 'delete', Node: { Node: `n${n}` } } }]),
    }),
    tags: () => {
      const Tags: string[] = [];
      const register = (Port: number) => put('agent/service/register', { Name: 'tagged', Tags, Port });
      return {
        count: 100,
        grow: (numbers) => register(Tags.push(...numbers.map((n) => `route.${n}=example`))),
        change: (turn) => register(2000 + turn),
        clear: () => put('agent/service/deregister/tagged'),
      };
    },
    'session-keys': () => {
      const session = newSession();
      return {
        count: 200,
        grow: async (numbers) => {
          const Session = await session;
          await inTxns((n) => [{ KV: { Verb: 'lock', Key: `held/${n}`, Value: '', Session } }])(numbers);
        },
        change: async (turn) => {
          await put(`kv/held/0?acquire=${await session}`, turn);
          await put(`session/renew/${await session}`);
        },
        clear: async () => {
          await send('DELETE', 'kv/held/?recurse');
          await put(`session/destroy/${await session}`);
        },
      };
    },
    sessions: () => {
      const ids: string[] = [];
      return {
        count: 150,
        grow: each(async () => ids.push(await newSession())),
        change: async () => put(`session/destroy/${await newSession()}`),
        clear: each((n) => put(`session/destroy/${ids[n]}`)),
      };
    },
    tokens: () => {
      const ids: string[] = [];
      const create = async (n: number): Promise<void> => {
        const { SecretID } = JSON.parse(await put('acl/token', { AccessorID: (ids[n] = randomUUID()) })) as {
          SecretID: string;
        };
        await send('GET', `acl/token/self?token=${SecretID}`);
      };
      return {
        count: 100,
        grow: each(create),
        change: (turn) => put(`acl/token/${ids[0]}`, { Description: String(turn) }),
        clear: each((n) => send('DELETE', `acl/token/${ids[n]}`)),
      };
    },
    watchers: () =>
      watchers(
        (n) => `watched/${n}`,
        async (key, index) => (await api.get(`/v1/kv/${key}?index=${index}`)).index,
      ),
    'micronaut-watchers': () =>
      watchers(
        (n) => `config/app${n}/greeting`,
        async (key, index) =>
          (await readSettings(url, key.replace(/\w+$/, ''), `&index=${index}`, token)).index,
      ),
  };
}
