import { expect, test } from '@jest/globals';
import { keeperName } from '../../migration/consul/rules/keeper.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { must } from '../../src/kernel/assert.ts';
import { entryAt } from './lib/leaders.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { Site } from './lib/site.ts';

// Keys that end with their sessions, as Celery's results do. A quarter of the default request budget stands for four times as many.

const plan = { links: {}, clientsPerGateway: 0, requestsPerSecondMax: 50 };
const keysOf = (folder: string, count: number): readonly string[] =>
  Array.from({ length: count }, (_, n) => `${prefix}${folder}/${n}`);

function clientsOf(scene: Scene) {
  const { fleet, owner, pass } = scene;
  const { source } = fleet.migration;
  const site = new Site(scene);
  const put = (path: string, body: string, done?: (text: string) => void): void =>
    must(fleet.migration.process(owner)).request('PUT', path, body, ({ text }) => done?.(text));
  return {
    put,
    session: async (Behavior: string, delaySeconds = 0): Promise<string> => {
      let id = '';
      const body = JSON.stringify({ Behavior, LockDelay: `${delaySeconds}s` });
      put('/v1/session/create', body, (text) => (id = (JSON.parse(text) as { ID: string }).ID));
      await pass(300);
      return id;
    },
    /** Cuts over with keys that a session holds. */
    cutOver: async (id: string, keys: readonly string[]): Promise<void> => {
      for (const key of keys) source.ask('PUT', `/v1/kv/${key}?acquire=${id}`, 'result');
      await pass(5000);
      await site.step('cutover');
      await pass(5000);
    },
    rollBack: () => site.order<StepReport>('step', { prefix, phase: 'local-reads' }),
    holders: (keys: readonly string[]) => new Set(keys.map((key) => source.holder(key))),
    isKept: (key: string) =>
      source.ask('GET', `/v1/session/info/${source.holder(key) ?? ''}`).includes(keeperName),
  };
}

test('a cutover with more held keys than fit into a write pause can be rolled back', () =>
  play(
    async (scene) => {
      const { source } = scene.fleet.migration;
      const clients = clientsOf(scene);
      const [stays, ends] = [await clients.session('delete'), await clients.session('delete')];
      const [held, deleted, leader] = [keysOf('held', 1500), keysOf('deleted', 200), `${prefix}leader`];
      for (const key of deleted) source.ask('PUT', `/v1/kv/${key}?acquire=${ends}`, 'result');
      await clients.cutOver(stays, [...held, leader]);
      source.ask('PUT', `/v1/session/destroy/${ends}`);
      for (const verb of ['release', 'acquire', 'release']) {
        clients.put(`/v1/kv/${leader}?${verb}=${stays}`, '');
        await scene.pass(500);
      }
      let atPause: unknown;
      scene.fleet.migration.onStage = (_, { stage }) => {
        if (stage === 'hold') atPause = clients.isKept(leader);
      };
      expect(await clients.rollBack()).toMatchObject({ result: 'done' });
      expect([atPause, source.entry(leader)]).toMatchObject([true, { session: '', lockIndex: 2 }]);
      expect(clients.holders(held)).toEqual(new Set([stays]));
      expect(deleted.filter((key) => source.entry(key) !== undefined)).toEqual([]);
    },
    0,
    plan,
  ));

test('a rollback over a slow link fits into its write pause while two queues grow, and keeps their order', () =>
  play(
    async (scene) => {
      const { migration, queue } = scene.fleet;
      const clients = clientsOf(scene);
      await clients.cutOver(await clients.session('release'), [`${prefix}leader`]);
      // Consul takes seven transactions a second, and clients create eight keys.
      migration.links.proxy = () => 130;
      const [jobs, mails] = [keysOf('jobs', 600), keysOf('mails', 600)];
      for (const keys of [jobs, mails])
        for (const [n, key] of keys.entries()) queue.after(250 * n, () => clients.put(`/v1/kv/${key}`, 'x'));
      await scene.pass(45_000);
      expect(await clients.rollBack()).toMatchObject({ result: 'done' });
      const indexes = jobs.slice(0, 180).map((key) => must(migration.source.entry(key)).createIndex);
      expect(indexes).toEqual([...new Set(indexes)].toSorted((a, b) => a - b));
    },
    0,
    { ...plan, requestsPerSecondMax: 200 },
  ));

test('among many held locks, a client of Consul gets no free one before the write pause of a rollback', () =>
  play(
    async (scene) => {
      const { source } = scene.fleet.migration;
      const clients = clientsOf(scene);
      const [id, stranger] = [await clients.session('release'), await clients.session('release')];
      const [released, deleted] = [`${prefix}released`, `${prefix}deleted`];
      await clients.cutOver(id, [...keysOf('held', 120), released, deleted]);
      clients.put(`/v1/kv/${released}?release=${id}`, '');
      clients.put('/v1/txn', JSON.stringify([{ KV: { Verb: 'delete', Key: deleted } }]));
      await scene.pass(1000);
      let holders: unknown;
      scene.fleet.migration.onStage = (_, { stage }) => {
        if (stage !== 'hold') return;
        for (const key of [released, deleted])
          source.ask('PUT', `/v1/kv/${key}?acquire=${stranger}`, 'result');
        holders = [released, deleted].map(clients.isKept);
      };
      const { result } = await clients.rollBack();
      expect([holders, result]).toEqual([[true, true], 'done']);
    },
    0,
    plan,
  ));

test('a lock that is released after its early return to Consul goes back to the keeper, not to a client there', () =>
  play(
    async (scene) => {
      const { fleet } = scene;
      const { source } = fleet.migration;
      const clients = clientsOf(scene);
      const [id, stranger] = [await clients.session('release'), await clients.session('release')];
      const leader = `${prefix}a/leader`;
      await clients.cutOver(id, [leader, ...keysOf('held', 1500)]);
      let [isReleased, isPaused, hasWon] = [false, false, false];
      const contend = (): void => {
        if (isPaused) return;
        if (!isReleased && source.holder(leader) === id) {
          isReleased = true;
          clients.put(`/v1/kv/${leader}?release=${id}`, '');
        }
        hasWon ||= source.ask('PUT', `/v1/kv/${leader}?acquire=${stranger}`, 'result').trim() === 'true';
        fleet.queue.after(10, contend);
      };
      contend();
      fleet.migration.onStage = (_, { stage }) => (isPaused ||= stage === 'hold');
      const { result } = await clients.rollBack();
      expect({ isReleased, hasWon, result }).toEqual({ isReleased: true, hasWon: false, result: 'done' });
      expect(source.entry(leader)).toMatchObject({ session: '', lockIndex: 1 });
    },
    0,
    plan,
  ));

test('locks that are taken, released and lost while a rollback restores many others arrive at Consul as they are', () =>
  play(
    async (scene) => {
      const { fleet, owner } = scene;
      const { source } = fleet.migration;
      const clients = clientsOf(scene);
      const stays = await clients.session('release');
      const ending = [await clients.session('delete'), await clients.session('release')];
      const [held, later] = [keysOf('held', 1500), keysOf('later', 1000)];
      const lost = ending.map((id, n) => {
        source.ask('PUT', `/v1/kv/${prefix}a/${n}?acquire=${id}`, 'result');
        return `${prefix}a/${n}`;
      });
      await clients.cutOver(stays, held);
      let [isPreparing, taken] = [true, 0];
      const work = (): void => {
        if (!isPreparing) return;
        clients.put(`/v1/kv/${later[taken]}?acquire=${stays}`, 'result');
        clients.put(`/v1/kv/${held[taken++]}?release=${stays}`, 'released');
        if (ending.length === 0)
          for (const key of lost) clients.put(`/v1/kv/${key}?acquire=${stays}`, 'again');
        else if (source.holder(must(lost[0])) === ending[0])
          for (const id of ending.splice(0)) source.ask('PUT', `/v1/session/destroy/${id}`);
        fleet.queue.after(200, work);
      };
      let expected: unknown;
      const stateOf = (entryOf: (key: string) => ReturnType<typeof entryAt>): readonly string[] =>
        [...lost, ...held, ...later].map(
          (key) => `${key} ${entryOf(key)?.session} ${entryOf(key)?.lockIndex}`,
        );
      fleet.migration.onStage = (_, { stage }) => {
        isPreparing = stage === 'prepare';
        if (isPreparing) work();
        if (stage === 'step') expected = stateOf((key) => entryAt(owner, key));
      };
      expect(await clients.rollBack()).toMatchObject({ result: 'done' });
      expect([ending, clients.holders(lost)]).toEqual([[], new Set([stays])]);
      expect(stateOf((key) => source.entry(key))).toEqual(expected);
    },
    0,
    plan,
  ));

test('a rollback of many locks waits for the end of a session that Consul has just ended', () =>
  play(
    async (scene) => {
      const { source } = scene.fleet.migration;
      const clients = clientsOf(scene);
      const [stays, ends, lost] = [
        await clients.session('delete'),
        await clients.session('delete'),
        `${prefix}lost`,
      ];
      source.ask('PUT', `/v1/kv/${lost}?acquire=${ends}`, 'result');
      await clients.cutOver(stays, keysOf('held', 120));
      // After each reading of so many sessions, the gateways rest for half a second.
      for (let n = 0; n < 1000; n++) source.ask('PUT', '/v1/session/create', '{"NodeChecks":[]}');
      await scene.pass(100);
      source.ask('PUT', `/v1/session/destroy/${ends}`);
      expect(await clients.rollBack()).toMatchObject({ result: 'done' });
      expect(source.entry(lost)).toBeUndefined();
    },
    0,
    { ...plan, requestsPerSecondMax: 200 },
  ));

test.each([
  ['as the write pause begins', 'hold', 'release'],
  ['as the write pause begins', 'hold', 'delete'],
  ['in the write pause', 'compare', 'release'],
  ['in the write pause', 'compare', 'delete'],
])('a rollback is not aborted by a holder that destroys its session %s (%s, %s)', (_, at, behavior) =>
  play(
    async (scene) => {
      const { migration } = scene.fleet;
      const clients = clientsOf(scene);
      const [id, key] = [await clients.session(behavior), `${prefix}job`];
      await clients.cutOver(id, [key]);
      migration.links.proxy = () => 100;
      let response = '';
      migration.onStage = (__, { stage }) => {
        if (stage === at) clients.put(`/v1/session/destroy/${id}`, '', (text) => (response = text));
      };
      expect(await clients.rollBack()).toMatchObject({ result: 'done' });
      await scene.pass(2000);
      const left = behavior === 'delete' ? undefined : '';
      expect([response.trim(), migration.source.entry(key)?.session]).toEqual(['true', left]);
      expect(entryAt(scene.owner, key)?.session).toBe(left);
    },
    0,
    plan,
  ),
);

test('a rollback that is aborted before its write pause returns all locks to the keeper', () =>
  play(
    async (scene) => {
      const { source } = scene.fleet.migration;
      const clients = clientsOf(scene);
      const held = keysOf('held', 150);
      await clients.cutOver(await clients.session('delete'), held);
      scene.fleet.migration.onStage = (_, { stage }) => {
        if (stage === 'prepare') source.put(`${prefix}bypassed`, 'written at Consul');
      };
      expect((await clients.rollBack()).message).toContain('aborted while preparing');
      await scene.pass(3000);
      expect(held.filter((key) => !clients.isKept(key))).toEqual([]);
      source.put(`${prefix}bypassed`, null);
    },
    0,
    plan,
  ));

test.each([
  ['prepare', 0],
  ['prepare', 15],
  ['hold', 0],
  ['hold', 15],
])(
  'a lock that is restored early, and whose session ends in the stage %s, gets one next holder after its lock-delay of %i s',
  (at, seconds) =>
    play(
      async (scene) => {
        const { fleet } = scene;
        const { source } = fleet.migration;
        const clients = clientsOf(scene);
        const [stays, ends] = [await clients.session('release'), await clients.session('release', seconds)];
        const contenders = [await clients.session('release'), await clients.session('release')];
        const leader = `${prefix}a/leader`;
        source.ask('PUT', `/v1/kv/${leader}?acquire=${ends}`, 'result');
        await clients.cutOver(stays, keysOf('held', 600));
        const grantedMs = new Map<string, number>();
        let stageNow = '';
        const contend = (id: string): void =>
          clients.put(`/v1/kv/${leader}?acquire=${id}`, 'next', (text) => {
            if (text.trim() === 'true') grantedMs.set(id, fleet.nowMs);
            else if (grantedMs.size === 0) fleet.queue.after(100, () => contend(id));
          });
        const endOnceRestored = (): void => {
          if (stageNow !== at) return;
          if (source.holder(leader) !== ends) return fleet.queue.after(5, endOnceRestored);
          source.ask('PUT', `/v1/session/destroy/${ends}`);
          for (const id of contenders) contend(id);
        };
        fleet.migration.onStage = (_, { stage }) => {
          stageNow = stage;
          endOnceRestored();
        };
        const { result } = await clients.rollBack();
        await scene.pass(20_000);
        const delays = [...grantedMs.values()].map((ms) => ms - must(source.endedMs.get(ends)));
        expect([result, delays.map((ms) => ms >= 1000 * seconds)]).toEqual(['done', [true]]);
        expect([source.holder(leader)]).toEqual([...grantedMs.keys()]);
      },
      0,
      plan,
    ),
);
