import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { Kind } from '../../../src/state/kinds.ts';
import { encodeKv } from '../../../src/state/values.ts';
import type { Response } from '../../compat/http/http-fixture.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

// The copy and Consul have different values throughout, so each response shows which side has served it. `limits.lag` is 1 s.

let consul: FakeServer;
let phases: FakePhases;
let migrating: MigratingGateway;
let passMs = 0;

const ask = (path: string): Promise<Response> => migrating.http.request(`/v1/${path}`);
const read = async (query = ''): Promise<string> => (await ask(`kv/app/a?raw${query}`)).text;
const ageOf = ({ headers }: Response): number => Number(headers['x-consul-lastcontact']);

async function copy(text: string, stamp: number): Promise<void> {
  const value = encodeKv({ flags: 0n, lockIndex: 0, session: '', value: Buffer.from(text) });
  const records = [{ kind: Kind.kv, key: 'app/a', stamp, born: 1, ix: null, value }];
  await migrating.gateway.propose({
    kind: 'mirror-apply',
    source: 'dc1:test',
    timeline: 0,
    cursors: {},
    records,
  });
}

/** Lets time pass, in which the copier reports this. */
async function after(ms: number, replication: MigratingGateway['replication']): Promise<void> {
  migrating.replication = replication;
  await migrating.proved();
  passMs += ms;
  await migrating.proved();
}

/** Whether a request is still open after several later ones have been served. */
async function isWaiting(request: Promise<unknown>): Promise<boolean> {
  const later = async (): Promise<true> => {
    for (let n = 0; n < 20; n++) await read();
    return true;
  };
  return Promise.race([request.then(() => false), later()]);
}

beforeEach(async () => {
  passMs = 0;
  consul = await new FakeServer().open();
  phases = new FakePhases(ruleOf('kv', '', 'local-reads'), ruleOf('catalog', '', 'local-reads'));
  migrating = await new MigratingGateway(consul.address, phases, { passMs: () => passMs }).open();
  consul.set('app/a', 'consul');
  await copy('copy', 1);
  await migrating.proved();
});
afterEach(async () => {
  await migrating.close();
  await consul.close();
});

describe('keys in local-reads', () => {
  test('Consul serves every kind of read that allows no staleness, and the copy every kind that does', async () => {
    const txn = { method: 'PUT', body: JSON.stringify([{ KV: { Verb: 'get', Key: 'app/a' } }]) };
    const sides = async (mode: string): Promise<readonly string[]> => {
      const responses = [
        await ask(`kv/app/a?${mode}`),
        await ask(`kv/app/?recurse&${mode}`),
        await migrating.http.request(`/v1/txn?${mode}`, txn),
      ];
      return responses.map(({ status, text }) =>
        status !== 200 ? text : text.includes(btoa('copy')) ? 'copy' : 'consul',
      );
    };
    for (const mode of ['', 'cached', 'consistent'])
      expect([mode, ...new Set(await sides(mode))]).toEqual([mode, 'consul']);
    for (const mode of ['stale', 'max_stale=1h'])
      expect([mode, ...new Set(await sides(mode))]).toEqual([mode, 'copy']);
  });

  test('many default reads share one read of the term key', async () => {
    await Promise.all(Array.from({ length: 20 }, () => read()));
    const termReads = consul.seen.filter(({ url }) => url.includes('_gw/term'));
    expect(termReads.length).toBeGreaterThan(0);
    expect(termReads.length).toBeLessThan(5);
  });

  test('a gateway that has missed the cutover refuses default reads', async () => {
    consul.set('_gw/term/', '99');
    expect(await read()).toContain('has not received yet');
    expect(await read('&stale')).toBe('copy');
  });

  test.each([
    ["the copier's lag", { lagMs: 400 }],
    ['the age of the scan for new keys', { lagMs: 0, auditAgeMs: 400 }],
  ])("a stale read's age includes %s, and max_stale holds", async (_, replication) => {
    await after(400, replication);
    expect(ageOf(await ask('kv/app/a?stale'))).toBeGreaterThanOrEqual(400);
    expect(await read('&max_stale=300ms')).toBe('consul');
  });

  test.each([
    ['replication is paused', 2000, { lagMs: Infinity }],
    ['the copy lags', 2000, { lagMs: 2000 }],
    ['the scan for new keys is late', 2000, { lagMs: 0, auditAgeMs: 2000 }],
    ['the breaker holds deletions', 0, { lagMs: 0, breaker: '60 of 61 keys' }],
    ['a key cannot be copied', 0, { lagMs: 0, uncopied: { count: 1, some: [] } }],
  ])('while %s, Consul serves stale reads too, and waiting ones move there', async (_, ms, replication) => {
    const watch = ask(`kv/app/a?raw&stale&index=${(await ask('kv/app/a?stale')).index}`);
    expect(await isWaiting(watch)).toBe(true);
    await after(ms, replication);
    expect([await read('&stale'), (await watch).text]).toEqual(['consul', 'consul']);
    await after(0, { lagMs: 0 });
    expect(await read('&stale')).toBe('copy');
  });

  test('while Consul is down, the copy serves stale reads with its true age, and no others', async () => {
    await consul.close();
    await after(60_000, { lagMs: Infinity });
    const stale = await ask('kv/app/a?raw&stale');
    expect([stale.text, ageOf(stale) >= 60_000]).toEqual(['copy', true]);
    const others = [await ask('kv/app/a'), await ask('kv/app/a?max_stale=30s')];
    expect(others.map(({ status }) => status)).toEqual([500, 500]);
  });

  test.each(['app/a?raw', 'app/?recurse'])(
    'a default watch of %s waits with the index of a stale read, and returns what Consul has',
    async (path) => {
      const watch = ask(`kv/${path}&index=${(await ask(`kv/${path}&stale`)).index}`);
      expect(await isWaiting(watch)).toBe(true);
      consul.set('app/a', 'newest');
      await copy('new', 2);
      expect((await watch).text).toMatch(new RegExp(`newest|${btoa('newest')}`));
    },
  );

  test('a stale watch waits with the index of a default read', async () => {
    const watch = ask(`kv/app/a?raw&stale&index=${(await ask('kv/app/a')).index}`);
    expect(await isWaiting(watch)).toBe(true);
    consul.set('app/a', 'new');
    expect((await watch).text).toBe('new');
  });

  test('a default watch that waits across a rollback is served by Consul', async () => {
    phases.set(ruleOf('kv', '', 'cutover'));
    const watch = ask(`kv/app/a?raw&index=${(await ask('kv/app/a')).index}`);
    expect(await isWaiting(watch)).toBe(true);
    phases.set(ruleOf('kv', '', 'local-reads'));
    expect((await watch).text).toBe('consul');
  });

  test('a default read is served by Consul if its standby learns of a rollback from the leader', async () => {
    phases.set(ruleOf('kv', '', 'cutover'));
    const catchUp = (): Promise<string> =>
      Promise.resolve().then(() => (phases.set(ruleOf('kv', '', 'local-reads')), 'all-confirmed'));
    Object.assign(migrating.http.fleet, { catchUp });
    expect(await read()).toBe('consul');
  });
});

describe('the catalog in local-reads', () => {
  const nodes = async (query = ''): Promise<string> =>
    (await ask(`catalog/nodes?${query}`)).text.includes('only-at-consul') ? 'consul' : 'copy';
  let index = 0;
  let atConsul = '';
  let takesWaits = false;
  beforeEach(() => {
    index = 50;
    takesWaits = false;
    atConsul = '[{"Node":"only-at-consul","Address":"192.0.2.1"}]';
    consul.bend = ({ url }, res) => {
      if (!url.startsWith('/v1/catalog/nodes')) return undefined;
      if (!(takesWaits && url.includes(`index=${index}`)))
        res.writeHead(200, { 'X-Consul-Index': index }).end(atConsul);
      return 'handled';
    };
  });

  test('the copy serves it only while that is younger than limits.lag', async () => {
    expect([await nodes(), await nodes('stale')]).toEqual(['copy', 'copy']);
    await after(2000, { lagMs: 2000 });
    expect([await nodes(), await nodes('stale')]).toEqual(['consul', 'consul']);
    await after(0, { lagMs: 0 });
    expect([await nodes(), await nodes('stale')]).toEqual(['copy', 'copy']);
  });

  test('the report calls responses behind only while an old copy serves them, and not while Consul does', async () => {
    const servesOld = (): boolean =>
      migrating.requests.interceptor.copy.servesOld(ruleOf('catalog', '', 'local-reads'));
    await after(2000, { lagMs: 2000 });
    expect([await nodes('stale'), servesOld()]).toEqual(['consul', false]);
    await consul.close();
    await after(2000, { lagMs: Infinity });
    expect([await nodes('stale'), servesOld()]).toEqual(['copy', true]);
  });

  test('after Consul has shown a newer state, no default read or watch shows the older copy', async () => {
    const watch = ask(`catalog/nodes?wait=300ms&index=${(await ask('catalog/nodes')).index}`);
    migrating.replication = { lagMs: Infinity };
    await migrating.proved();
    expect([await nodes('consistent'), await nodes(), await nodes('index=50')]).toEqual([
      'consul',
      'consul',
      'consul',
    ]);
    expect((await watch).text).toContain('only-at-consul');
  });

  test("a stale read's age includes that of the scan, and max_stale holds", async () => {
    await after(2000, { lagMs: 0, auditAgeMs: 2000 });
    expect(ageOf(await ask('catalog/nodes?stale'))).toBeGreaterThanOrEqual(2000);
    expect([await nodes(), await nodes('stale'), await nodes('max_stale=1h')]).toEqual([
      'copy',
      'copy',
      'copy',
    ]);
    expect(await nodes('max_stale=1500ms')).toBe('consul');
  });

  test('what Consul has shown is not taken back by a copy that has caught up except for its scan', async () => {
    await after(0, { lagMs: Infinity });
    await nodes('consistent');
    await after(2000, { lagMs: 0, auditAgeMs: 60_000 });
    expect([await nodes(), await nodes('stale')]).toEqual(['consul', 'copy']);
    await after(0, { lagMs: 0 });
    expect(await nodes()).toBe('copy');
  });

  describe('a watch that waits at Consul while the copy catches up except for its scan', () => {
    const watchAtConsul = async (): Promise<{ readonly watch: Promise<Response> }> => {
      takesWaits = true;
      await after(0, { lagMs: Infinity });
      const watch = ask(`catalog/nodes?index=${(await ask('catalog/nodes?consistent')).index}`);
      expect(await isWaiting(watch)).toBe(true);
      await after(0, { lagMs: 0, auditAgeMs: 60_000 });
      return { watch };
    };

    test('moves to the copy if that has the same', async () => {
      atConsul = (await ask('catalog/nodes')).text;
      const { watch } = await watchAtConsul();
      expect((await watch).index).toBe((await ask('catalog/nodes?stale')).index);
    });

    test('is not shown the older copy, and does not ask in a loop', async () => {
      const { watch } = await watchAtConsul();
      expect((await watch).text).toContain('only-at-consul');
      const next = ask(`catalog/nodes?index=${(await watch).index}`);
      await migrating.proved();
      expect(await isWaiting(next)).toBe(true);
      await after(0, { lagMs: 0 });
      expect((await next).text).not.toContain('only-at-consul');
    });
  });

  test("a watch with Consul's index that begins while only the scan is late does not ask in a loop", async () => {
    takesWaits = true;
    await after(0, { lagMs: Infinity });
    await nodes('consistent');
    await after(0, { lagMs: 0, auditAgeMs: 60_000 });
    expect(await nodes('index=50')).toBe('consul');
    const next = nodes('index=50');
    expect(await isWaiting(next)).toBe(true);
    await after(0, { lagMs: 0 });
    expect(await next).toBe('copy');
  });

  test('reading the same state of Consul again does not keep the copy in doubt', async () => {
    await nodes('consistent');
    await after(0, { lagMs: 0 });
    expect([await nodes('consistent'), await nodes()]).toEqual(['consul', 'copy']);
    migrating.replication = { lagMs: Infinity };
    await migrating.proved();
    index += 1;
    expect([await nodes('consistent'), await nodes()]).toEqual(['consul', 'consul']);
  });
});
