import { describe, expect, test } from '@jest/globals';
import { callerWith } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { seededChance } from '../../../migration/report/evidence/statistics.ts';
import { countKeyRequest } from '../../../compat/incident/clients/count-request.ts';
import { summarizeUsage } from '../../../migration/zones/summarize.ts';
import { ClientCounts } from '../../../compat/incident/clients/client-counts.ts';
import { savedUsageForm } from '../../../compat/incident/clients/saved-usage.ts';
import { rowsMax, tiesMax } from '../../../compat/incident/clients/usage.ts';
import { heldFolders, type PlacedLock } from '../../../migration/zones/lock-regions.ts';
import { atOnce } from '../../../src/kernel/steps.ts';
import { leftLines, usageLines } from '../../../migration/report/usage/usage-text.ts';
import type { Ownership } from '../../../migration/zones/zone-layout.ts';
import { apiRequest } from '../../support/state.ts';

const regions = new Map([
  ['eu-1', 'eu'],
  ['us-1', 'us'],
  ['us-2', 'us'],
  ['ap-1', 'ap'],
]);
const root = [{ prefix: '', owner: 'eu-1' }];

/** Requests of clients at the gateways of three regions. */
class Workload {
  nowMs = 0;
  readonly places = new Map<string, string>();
  readonly locks: PlacedLock[] = [];
  readonly counts = new Map(
    [...regions.keys()].map((gateway) => [gateway, new ClientCounts(() => this.nowMs)]),
  );

  at(gateway: string): ClientCounts {
    return this.counts.get(gateway) ?? new ClientCounts(() => this.nowMs);
  }

  ask(
    gateway: string,
    method: 'GET' | 'PUT' | 'DELETE',
    key: string,
    times = 1,
    remoteAddress = `host of ${gateway}`,
  ): this {
    const request = { ...apiRequest(method, `/v1/kv/${key}`), rest: key.split('?')[0] ?? '', remoteAddress };
    for (let at = 0; at < times; at += 1) countKeyRequest(this.at(gateway), request);
    return this;
  }

  /** A session on the host of a gateway holds these keys. */
  holds(gateway: string, ...keys: readonly string[]): this {
    const session = `session ${this.locks.length}`;
    this.locks.push(
      ...keys.map((key) => ({ key, session, node: `host of ${gateway}`, region: regions.get(gateway) })),
    );
    return this;
  }

  /** All gateways restart, after this time. */
  restart(downMs = 1000): this {
    for (const [gateway, counts] of this.counts) {
      const next = new ClientCounts(() => this.nowMs);
      next.restore(savedUsageForm.parse(JSON.parse(JSON.stringify(counts.saved()))), downMs);
      this.counts.set(gateway, next);
    }
    return this;
  }

  summary(present: readonly Ownership[] = root, nowMs = 60_000) {
    const told = [...this.counts].map(([gateway, counts]) => ({
      gateway,
      sinceMs: 0,
      countedSinceMs: 0,
      ...counts.usage(),
    }));
    return summarizeUsage(told, {
      present,
      regions,
      servers: new Map(),
      regionOfNode: (node) => this.places.get(node),
      locks: atOnce(heldFolders(this.locks)),
      nowMs,
    });
  }

  zones(present: readonly Ownership[] = root): readonly string[] {
    return this.summary(present)
      .zones.map(({ prefix, owner }) => `${prefix} ${owner}`)
      .toSorted();
  }
}

describe('the suggested zones', () => {
  test.each([1, 2, 3])(
    'are those of the writers of a generated workload with 3 %% stray writes (seed %i)',
    (seed) => {
      const chance = seededChance(seed);
      const pick = <T>(list: readonly T[]): T => list[Math.floor(chance() * list.length)] as T;
      const writers = [
        ['billing/', 'us-1'],
        ['config/', 'eu-1'],
        ['shop/ap/', 'ap-1'],
        ['shop/eu/', 'eu-1'],
        ['shop/us/', 'us-1'],
      ] as const;
      const workload = new Workload();
      for (let at = 0; at < 5_000; at += 1) {
        const [prefix, home] = pick(writers);
        const key = `${prefix}${pick(['a', 'b', 'c', 'd'])}/${at}`;
        workload
          .ask(chance() < 0.03 ? pick([...regions.keys()]) : home, 'PUT', key)
          .ask(pick([...regions.keys()]), 'GET', key);
      }
      expect(workload.zones()).toEqual(['billing/ us-1', 'shop/ap/ ap-1', 'shop/us/ us-1']);
      const { localShare, zones } = workload.summary();
      expect(localShare.present).toBeCloseTo(0.4, 1);
      expect(localShare.suggested).toBeGreaterThan(0.96);
      expect(workload.zones([...root, ...zones])).toEqual([]);
    },
  );

  test.each<
    readonly [what: string, workload: Workload, zones: readonly string[], present?: readonly Ownership[]]
  >([
    ['are none without writes', new Workload().ask('us-1', 'GET', 'a/x', 100), []],
    ['are none for a handful of writes', new Workload().ask('us-1', 'PUT', 'a/x', 3), []],
    [
      'are none where two regions write alike',
      new Workload().ask('us-1', 'PUT', 'a/x', 520).ask('eu-1', 'PUT', 'a/y', 480),
      [],
    ],
    [
      'go to the busiest gateway of a region',
      new Workload().ask('us-1', 'PUT', 'a/x', 10).ask('us-2', 'PUT', 'a/x', 90),
      ['a/ us-2'],
    ],
    ['never move the root zone', new Workload().ask('us-1', 'PUT', 'flat', 100), []],
    [
      'lie side by side rather than in each other',
      new Workload().ask('us-1', 'PUT', 'a/us/x', 50).ask('ap-1', 'PUT', 'a/ap/x', 50),
      ['a/ap/ ap-1', 'a/us/ us-1'],
    ],
    [
      'keep a tree together that is deleted at once',
      new Workload()
        .ask('us-1', 'PUT', 'a/us/x', 90)
        .ask('ap-1', 'PUT', 'a/ap/x', 50)
        .ask('us-1', 'DELETE', 'a/?recurse'),
      ['a/ us-1'],
    ],
    [
      'move a zone that is in the wrong region',
      new Workload().ask('ap-1', 'PUT', 'europe/x', 50),
      ['eu ap-1'],
      [...root, { prefix: 'eu', owner: 'us-1' }],
    ],
  ])('%s', (_, workload, zones, present = root) => {
    expect(workload.zones(present)).toEqual(zones);
  });

  test('give prefixes that transactions tie together one owner, and say so', () => {
    const workload = new Workload()
      .ask('us-1', 'PUT', 'orders/x', 200)
      .ask('ap-1', 'PUT', 'stock/x', 50)
      .ask('ap-1', 'PUT', 'audit/x', 30);
    workload.at('us-1').tie(['orders/', 'stock/'], []);
    workload.at('ap-1').tie(['stock/', 'audit/'], []);
    expect(workload.zones()).toEqual(['audit/ us-1', 'orders/ us-1', 'stock/ us-1']);
    expect(workload.summary().tied).toEqual([['audit/', 'orders/', 'stock/']]);
  });

  test('are not drawn by writes that the token does not allow', () => {
    const workload = new Workload();
    const request = {
      ...apiRequest('PUT', '/v1/kv/a/x'),
      rest: 'a/x',
      caller: callerWith(authorizerOf([], 'deny'), 'id'),
    };
    for (let at = 0; at < 100; at += 1) countKeyRequest(workload.at('us-1'), request);
    expect(workload.summary().writes).toBe(0);
  });
});

describe('programs and locks', () => {
  const patroni = (name: string, gateway: string, workload = new Workload()): Workload =>
    workload
      .holds(gateway, `service/${name}/leader`, `service/${name}/members/one`)
      .ask(gateway, 'GET', `service/${name}/?recurse`, 20)
      .ask(gateway, 'PUT', `service/${name}/status`, 20);

  test.each<
    readonly [what: string, workload: Workload, zones: readonly string[], staying?: readonly string[]]
  >([
    [
      'an idle Vault moves whole, by its lock alone',
      new Workload().holds('us-1', 'vault/core/lock'),
      ['vault/ us-1'],
    ],
    [
      'Patroni moves without the folder that all such programs share',
      patroni('db', 'us-1'),
      ['service/db/ us-1'],
    ],
    [
      'a zone is not widened over the lock of a program in another region',
      new Workload().holds('us-1', 'jobs/a/.lock', 'jobs/b/.lock').holds('eu-1', 'jobs/c/.lock'),
      ['jobs/a/ us-1', 'jobs/b/ us-1'],
    ],
    [
      'a zone is not widened over a sibling that has written once',
      new Workload()
        .ask('us-1', 'PUT', 'apps/a/x', 50)
        .ask('us-1', 'PUT', 'apps/b/x', 50)
        .ask('eu-1', 'PUT', 'apps/c/x'),
      ['apps/a/ us-1', 'apps/b/ us-1'],
    ],
    [
      'a quiet prefix goes with the rest of its program, beside a sibling in another region',
      new Workload()
        .ask('us-1', 'PUT', 'apps/a/hot/x', 50)
        .ask('us-1', 'PUT', 'apps/a/rare/x')
        .ask('eu-1', 'PUT', 'apps/a/rare/x')
        .ask('eu-1', 'PUT', 'apps/c/x', 50),
      ['apps/a/ us-1'],
    ],
    [
      'a lock that another region watches stays, with all that its holder writes',
      new Workload()
        .holds('us-1', 'vault/core/lock')
        .ask('us-1', 'GET', 'vault/core/lock?index=5')
        .ask('us-1', 'PUT', 'vault/logical/a/x', 500)
        .ask('us-1', 'PUT', 'audit/x', 500)
        .ask('eu-1', 'GET', 'vault/core/lock?index=5'),
      [],
      ['vault/core/ standby'],
    ],
    [
      'a lock that another region polls stays',
      patroni('db', 'us-1').ask('eu-1', 'GET', 'service/db?recurse', 3),
      [],
      ['service/db/ standby'],
    ],
    [
      'a lock that another region tries to take stays',
      new Workload().holds('us-1', 'cron/lock').ask('ap-1', 'PUT', 'cron/lock?acquire=1'),
      [],
      ['cron/ standby'],
    ],
    [
      "of one host's two programs, the one without a standby in another region moves",
      patroni('local', 'us-1', patroni('spread', 'us-1')).holds('eu-1', 'service/spread/members/two'),
      ['service/local/ us-1'],
      ['service/spread/ standby', 'service/spread/members/ standby'],
    ],
    [
      "an operator's look and a backup of all keys hold no lock back",
      patroni('db', 'us-1').ask('eu-1', 'GET', 'service/db/leader').ask('eu-1', 'GET', '?recurse', 100),
      ['service/db/ us-1'],
    ],
    ['a lock at the top level is named', new Workload().holds('us-1', 'leader'), [], [' top-level']],
  ])('%s', (_, workload, zones, staying = []) => {
    expect(workload.zones()).toEqual(zones);
    expect(workload.summary().staying?.map(({ prefix, why }) => `${prefix} ${why}`)).toEqual(staying);
    expect(workload.zones([...root, ...workload.summary().zones])).toEqual([]);
  });

  test.each<readonly [what: string, workload: Workload, line: string]>([
    [
      "beside its writer's lock that has a standby",
      new Workload()
        .holds('us-1', 'jobs/nightly/.lock')
        .ask('eu-1', 'GET', 'jobs/nightly/.lock?index=5')
        .ask('us-1', 'PUT', 'shop/carts/1', 100),
      'shop/carts/ in eu, used in us: its writer also uses the lock in jobs/nightly/, which stays, so a standby may need these keys. To move it to us: grapevine zone delegate shop/carts/ us-1',
    ],
    [
      'with a lock that has a standby',
      new Workload().holds('us-1', 'cron/lock').ask('eu-1', 'GET', 'cron/lock?index=5'),
      'cron/ in eu: it is used from eu and us, and a standby could not take over if the region of its zone were lost. To move it to us: grapevine zone delegate cron/ us-1',
    ],
    [
      'with the holder of its lock, away from a standby',
      new Workload().holds('eu-1', 'cron/lock').ask('us-1', 'GET', 'cron/lock?index=5'),
      'cron/ in eu, used in us: it has a lock that several regions use, and only the region of its zone could take that lock in a cut. To move it to us: grapevine zone delegate cron/ us-1',
    ],
    [
      'for its few writes',
      new Workload().ask('us-1', 'PUT', "it's/x", 3),
      `it's/ in eu, used in us: it has too few writes for a zone of its own. To move it to us: grapevine zone delegate 'it'\\''s/' us-1`,
    ],
    [
      'for another writer',
      new Workload().ask('us-1', 'PUT', 'a/x', 520).ask('eu-1', 'PUT', 'a/y', 480),
      'a/ in eu, used in us: another region writes it too, or other keys of its folder. To move it to us: grapevine zone delegate a/ us-1',
    ],
    [
      'away from a consistent reader',
      new Workload().ask('ap-1', 'GET', 'a/x?consistent').ask('us-1', 'GET', 'a/x', 100),
      'a/ in eu, used in ap: ap only reads it, with ?consistent. To move it to ap: grapevine zone delegate a/ ap-1',
    ],
    [
      'at the top level',
      new Workload().ask('us-1', 'PUT', 'flat', 100),
      '(top level) in eu, used in us: keys without a folder move only with the root zone',
    ],
  ])('a prefix that stays %s is named, with the reason and the command', (_, workload, line) => {
    expect(leftLines(workload.summary(), Infinity)).toContain(`  ${line}`);
  });

  test('the command for a prefix of a transaction moves all of its prefixes', () => {
    const workload = new Workload().ask('us-1', 'PUT', 'a/x', 10).ask('eu-1', 'PUT', 'b/x', 100);
    workload.at('us-1').tie(['a/', 'b/'], []);
    expect(leftLines(workload.summary(), Infinity).slice(1)).toEqual([
      '  a/ in eu, used in us: requests write it together with b/, and would get 409 with two owners. To move it to us: grapevine zone delegate a/ us-1 && grapevine zone delegate b/ us-1',
    ]);
  });

  test('a prefix that moves to its only user is not named as staying', () => {
    expect(patroni('db', 'us-1').summary().remote).toEqual([]);
  });

  test('a rare transaction keeps its keys with the busy ones of the same program', () => {
    const workload = new Workload()
      .ask('us-1', 'PUT', 'vault/logical/a/x', 100)
      .ask('us-1', 'PUT', 'vault/sys/x')
      .ask('us-1', 'PUT', 'vault/core/x');
    workload.at('us-1').tie(['vault/core/', 'vault/sys/'], []);
    expect(workload.zones()).toEqual(['vault/ us-1']);
  });

  test('a lock waits until the gateways of other regions could have seen a standby', () => {
    const summary = patroni('db', 'us-1').summary(root, 5000);
    expect([summary.zones, summary.staying?.[0]?.why]).toEqual([[], 'unobserved']);
  });

  test('writes count for the region where their host is now', () => {
    const workload = new Workload().ask('eu-1', 'PUT', 'orders/x', 100, 'web-1');
    workload.places.set('web-1', 'far from eu');
    expect([workload.zones(), workload.summary().localShare.present]).toEqual([[], 0]);
    workload.places.set('web-1', 'us');
    expect(workload.zones()).toEqual(['orders/ us-1']);
  });

  test('a quiet standby still holds its lock back when the counts are full', () => {
    const workload = new Workload()
      .holds('us-1', 'vault/core/lock')
      .ask('eu-1', 'GET', 'vault/core/lock?index=5', 1, 'standby');
    for (let at = 0; at < 3 * rowsMax; at += 1) workload.ask('eu-1', 'GET', 'config/x', 2, `host ${at}`);
    expect(workload.zones()).toEqual([]);
  });
});

describe('after a restart', () => {
  const dayMs = 24 * 3_600_000;

  function used(): Workload {
    const workload = new Workload()
      .ask('us-1', 'PUT', 'orders/x', 100)
      .holds('us-2', 'cron/lock')
      .ask('ap-1', 'PUT', 'cron/lock?acquire=1');
    workload.at('us-1').tie(['orders/', 'stock/'], []);
    return workload;
  }

  test('writers, ties and contenders still count, but not as recent requests', () => {
    const workload = used().restart().restart();
    expect(workload.zones()).toEqual(['orders/ us-1', 'stock/ us-1']);
    expect(workload.at('us-1').recent().rows).toEqual([]);
  });

  test('what was not seen for 35 days is forgotten, and what was seen again is kept', () => {
    const workload = used().restart(30 * dayMs);
    workload.ask('us-1', 'PUT', 'orders/x').restart(6 * dayMs);
    expect(workload.zones()).toEqual(['cron/ us-1', 'orders/ us-1']);
  });

  test('a tie for which there was no room still makes the suggestion incomplete, for as long', () => {
    const workload = used();
    for (let at = 0; at < tiesMax; at += 1) workload.at('us-1').tie(['a/', `b/${at}/`], []);
    expect(workload.restart().summary().isComplete).toBe(false);
    expect(workload.restart(36 * dayMs).summary().isComplete).toBe(true);
  });
});

test('clients that rely on something that will change are named, and others are not', () => {
  const workload = new Workload()
    .ask('us-1', 'PUT', 'a/x', 100, 'roamer')
    .ask('eu-1', 'GET', 'a/x', 1, 'roamer')
    .ask('us-1', 'PUT', 'a/x', 1, 'careful')
    .ask('us-2', 'GET', 'a/x?consistent', 1, 'careful')
    .ask('ap-1', 'GET', 'a/x?consistent', 1, 'strict')
    .ask('ap-1', 'PUT', 'a/lock?acquire=1', 2, 'standby')
    .ask('ap-1', 'GET', 'a/x?index=5&stale', 1, 'watcher');
  const summary = workload.summary();
  expect(summary.affected.map(({ address, reliesOn }) => `${address} ${reliesOn}`).toSorted()).toEqual([
    'roamer own-writes',
    'standby locks',
    'strict consistent-reads',
  ]);
  expect(summary.clients.find(({ address }) => address === 'watcher')).toMatchObject({
    region: 'ap',
    uses: { reads: 1, blocking: 1, stale: 1 },
  });
  expect(usageLines(summary, 5)).toEqual(
    expect.arrayContaining(['  a/ to us-1 (us)', '  a/: 101 from us, 2 from ap']),
  );
});

test('counts stay within their bound, lose no request, and keep the detail of busy prefixes', () => {
  const workload = new Workload().ask('us-1', 'PUT', 'busy/deep/er/x', 100);
  for (let at = 0; at < 10_000; at += 1)
    workload.ask('us-1', 'PUT', `jobs/${at}/state`).ask('us-1', 'GET', 'flat', 1, `host ${at}`);
  const { rows } = workload.at('us-1').usage();
  expect(rows.length).toBeLessThanOrEqual(rowsMax);
  expect(rows.reduce((sum, { uses }) => sum + uses.reads + uses.writes, 0)).toBe(20_100);
  expect(rows.find(({ prefix }) => prefix === 'busy/deep/er/')?.uses.writes).toBe(100);
  expect(workload.zones()).toEqual(['busy/ us-1', 'jobs/ us-1']);
});
