import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Confirmation, Freshness } from '../../../compat/fleet/fleet-port.ts';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import type { ReadScope } from '../../../compat/wire/read-scope.ts';
import { HttpFixture, type Response } from './http-fixture.ts';
import { routeTable } from '../../../compat/routes/table.ts';

let gateway: HttpFixture;
let asked: ReadScope[];
let confirm: (scope: ReadScope) => Promise<Confirmation>;
let fresh: (scope: ReadScope) => Freshness;

const confirmed: Confirmation = { kind: 'confirmed' };
const unconfirmed: Confirmation = {
  kind: 'unconfirmed',
  zone: 'eu/',
  owner: 'gw-eu',
  reason: 'gw-eu is not reachable',
};
const refusal = '500 No cluster leader: zone "eu/" is owned by gw-eu (gw-eu is not reachable)';

beforeAll(async () => {
  gateway = await new HttpFixture({
    routes: routeTable,
    fleet: {
      freshness: (scope) => fresh(scope),
      confirm: (scope) => {
        asked.push(scope);
        return confirm(scope);
      },
    },
  }).open();
  await gateway.request('/v1/kv/eu/a', { method: 'PUT', body: 'one' });
});

afterAll(() => gateway.close());

beforeEach(() => {
  asked = [];
  confirm = () => Promise.resolve(confirmed);
  fresh = () => ({ knownLeader: true, lastContactMs: 40, remote: true });
});

const get = (path: string): Promise<Response> => gateway.request(path);

function headersOf({ headers }: Response): readonly unknown[] {
  return [
    headers['x-consul-knownleader'],
    headers['x-consul-lastcontact'],
    headers['x-consul-effective-consistency'],
  ];
}

describe('a read in the default mode', () => {
  test('names the home of a followed key or folder, and of no other', async () => {
    const homeOf = async (path: string) => (await get(`/v1/kv/${path}`)).headers['x-grapevine-home'];
    expect(await homeOf('eu/a')).toBeUndefined();
    fresh = () => ({ knownLeader: true, lastContactMs: 40, remote: true, home: 'dc2' });
    for (const path of ['eu/a', 'eu/a?stale', 'eu/missing?stale', 'eu/?stale&keys'])
      expect([path, await homeOf(path)]).toEqual([path, 'dc2']);
  });

  test('a default read is answered locally with the freshness of its scope, and asks no owner', async () => {
    const seen: ReadScope[] = [];
    fresh = (scope) => {
      seen.push(scope);
      return { knownLeader: false, lastContactMs: seen.length };
    };
    for (const path of ['/v1/kv/eu/a', '/v1/kv/eu/?recurse', '/v1/kv/eu/?keys', '/v1/session/list']) {
      expect(headersOf(await get(path)).slice(0, 2)).toEqual(['false', String(seen.length)]);
    }
    await get('/v1/catalog/nodes');
    expect(seen).toEqual([
      { kind: 'key', key: 'eu/a' },
      { kind: 'prefix', prefix: 'eu/' },
      { kind: 'prefix', prefix: 'eu/' },
      { kind: 'sessions' },
      { kind: 'catalog' },
    ]);
    expect(asked).toEqual([]);
  });

  test('the effective consistency is stale if another gateway owns part of the scope', async () => {
    expect(headersOf(await get('/v1/catalog/nodes'))).toEqual(['true', '40', 'stale']);
    fresh = () => ({ knownLeader: true, lastContactMs: 0 });
    expect(headersOf(await get('/v1/catalog/nodes'))).toEqual(['true', '0', 'leader']);
    expect(headersOf(await get('/v1/catalog/nodes?stale'))).toEqual(['true', '0', 'stale']);
  });
});

describe('?consistent', () => {
  test('a consistent read is answered after the owners confirm, with a last contact of 0', async () => {
    expect(headersOf(await get('/v1/catalog/nodes?consistent'))).toEqual(['true', '0', 'consistent']);
    await get('/v1/kv/eu/?recurse&consistent');
    expect(asked).toEqual([{ kind: 'catalog' }, { kind: 'prefix', prefix: 'eu/', isOfClient: true }]);
  });

  test('a consistent read contains writes that arrive while the owners are asked', async () => {
    confirm = async () => {
      await gateway.request('/v1/kv/eu/b', { method: 'PUT', body: 'late' });
      return confirmed;
    };
    expect((await get('/v1/kv/eu/b?raw&consistent')).text).toBe('late');
  });

  test('a consistent read is refused while an owner cannot be reached, with its name and the reason', async () => {
    confirm = () => Promise.resolve(unconfirmed);
    const kv = await get('/v1/kv/eu/a?consistent');
    expect(`${kv.status} ${kv.text}`).toBe(refusal);
    expect(kv.headers).not.toHaveProperty('x-consul-index');
    const catalog = await get('/v1/catalog/nodes?consistent');
    expect(`${catalog.status} ${catalog.text}`).toBe(refusal);
    expect([catalog.headers['x-consul-index'], ...headersOf(catalog)]).toEqual([
      '1',
      'false',
      '0',
      undefined,
    ]);
  });

  test('a blocking consistent read asks the owners again before its answer', async () => {
    const { index } = await get('/v1/kv/eu/w?consistent');
    let rounds = 0;
    confirm = async () => {
      rounds += 1;
      if (rounds === 2) await gateway.request('/v1/kv/eu/w', { method: 'PUT', body: 'newest' });
      return confirmed;
    };
    const waiting = get(`/v1/kv/eu/w?raw&consistent&index=${index}&wait=10s`);
    await gateway.untilWaiting(1);
    await gateway.request('/v1/kv/eu/w', { method: 'PUT', body: 'first' });
    expect((await waiting).text).toBe('newest');
    expect(rounds).toBe(2);
  });

  test('a blocking consistent read is refused if the owner is then unreachable', async () => {
    const { index } = await get('/v1/kv/eu/x?consistent');
    const waiting = get(`/v1/kv/eu/x?consistent&index=${index}&wait=10s`);
    await gateway.untilWaiting(1);
    confirm = () => Promise.resolve(unconfirmed);
    await gateway.request('/v1/kv/eu/x', { method: 'PUT', body: 'x' });
    const { status, text } = await waiting;
    expect(`${status} ${text}`).toBe(refusal);
  });

  test('a consistent read whose client disconnects is dropped without a defect', async () => {
    let release: (confirmation: Confirmation) => void = () => undefined;
    const begun = new Promise<void>((resolve) => {
      confirm = () => {
        resolve();
        return new Promise((done) => {
          release = done;
        });
      };
    });
    const gone = new AbortController();
    const request = gateway.request('/v1/kv/eu/a?consistent', { signal: gone.signal });
    const failed = request.then(
      () => 'answered',
      () => 'aborted',
    );
    await begun;
    gone.abort();
    expect(await failed).toBe('aborted');
    release(confirmed);
    expect((await get('/v1/kv/eu/a?raw')).text).toBe('one');
    expect(gateway.defects).toEqual([]);
  });

  test('an exception while asking the owners is a defect and a 500', async () => {
    confirm = () => Promise.reject(new Error('boom'));
    expect((await get('/v1/kv/eu/a?consistent')).status).toBe(500);
    expect(gateway.defects.splice(0)).toEqual([new Error('boom')]);
  });
});

describe('?max_stale', () => {
  test.each([
    ['100ms', 40, 0, 'stale', '40'],
    ['10ms', 40, 1, 'leader', '0'],
    ['0s', 40, 0, 'stale', '40'],
  ])(
    'max_stale=%s with a last contact of %i ms asks %i owners',
    async (d, lastContactMs, owners, effective, contact) => {
      fresh = () => ({ knownLeader: true, lastContactMs, remote: true });
      const answer = await get(`/v1/catalog/nodes?max_stale=${d}`);
      expect(headersOf(answer)).toEqual(['true', contact, effective]);
      expect(asked).toHaveLength(owners);
    },
  );

  test('a read that is too old locally is refused if the owner is unreachable', async () => {
    confirm = () => Promise.resolve(unconfirmed);
    const { status, text } = await get('/v1/kv/eu/a?max_stale=1ms');
    expect(`${status} ${text}`).toBe(refusal);
  });
});

describe('a transaction', () => {
  const ops = (...verbs: readonly [string, string][]): string =>
    JSON.stringify(verbs.map(([Verb, Key]) => ({ KV: { Verb, Key, Value: '' } })));

  test('a transaction that only reads asks the owners of all its keys', async () => {
    const body = ops(['get', 'eu/a'], ['get-tree', 'us/']);
    const consistent = await gateway.request('/v1/txn?consistent', { method: 'PUT', body });
    expect(consistent.status).toBe(200);
    expect(asked).toEqual([
      { kind: 'key', key: 'eu/a', isOfClient: true },
      { kind: 'prefix', prefix: 'us/', isOfClient: true },
    ]);
    confirm = ({ kind }) => Promise.resolve(kind === 'key' ? unconfirmed : confirmed);
    const { status, text } = await gateway.request('/v1/txn?consistent', { method: 'PUT', body });
    expect(`${status} ${text}`).toBe(refusal);
  });

  test('a transaction that writes asks no owner for a confirmation', async () => {
    const body = ops(['set', 'eu/t']);
    expect((await gateway.request('/v1/txn?consistent', { method: 'PUT', body })).status).toBe(200);
    expect(asked).toEqual([]);
  });
});

test('a query with a young index outlasts the five seconds only if that index is common to all gateways', async () => {
  const fleet = await new HttpFixture({
    routes: kvRoutes,
    dispatcher: {
      hasPeers: () => true,
      isCommonIndex: (scope) => scope.kind === 'key' && scope.key === 'common',
    },
  }).open();
  const watch = async (key: string): Promise<() => Promise<Response>> => {
    await fleet.request(`/v1/kv/${key}`, { method: 'PUT', body: 'old' });
    const index = (await fleet.request(`/v1/kv/${key}`)).headers['x-consul-index'];
    const response = fleet.request(`/v1/kv/${key}?raw&index=${String(index)}`);
    return () => response;
  };
  try {
    const common = await watch('common');
    // Its wait begins later than the other one, by more than their jitter.
    await sleep(500);
    expect((await (await watch('other'))()).text).toBe('old');
    await fleet.request('/v1/kv/common', { method: 'PUT', body: 'new' });
    expect((await common()).text).toBe('new');
  } finally {
    await fleet.close();
  }
}, 60_000);
