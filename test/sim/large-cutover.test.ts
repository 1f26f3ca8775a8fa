import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { Method } from '../../compat/wire/http.ts';
import { ReplicationRun } from '../../migration/replication/replication-run.ts';
import { Comparison } from '../../migration/replication/cutover/comparison.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { must } from '../../src/kernel/assert.ts';
import { checkValue, getCheck, getNode, getService } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import { readReplica } from './lib/clients.ts';
import type { SimGateway } from './lib/gateway.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { defaultReplicationLimits } from '../../migration/replication/limits.ts';
import { mostGates } from '../support/skips.ts';

// Cutovers whose write pause is too short for a pass over Consul, with clients that bypass the gateways, and with crashes. A low
// request budget and small leaves stand for the size.

const plan = { requestsPerSecondMax: 100 };
const folders = Array.from('abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789');
const keyOf = (n: number): string => `${prefix}large/${folders[n % folders.length]}/${n}`;

beforeEach(() => void jest.replaceProperty(defaultReplicationLimits, 'leafNamesMax', 16));
afterEach(() => void jest.restoreAllMocks());

/** For each write pause from now on, whether it had a whole pass. `before` is called as its comparison begins. */
function watchPauses(before = (): void => {}): readonly boolean[] {
  const wholes: boolean[] = [];
  const finish = Reflect.get(Comparison.prototype, 'finish');
  jest.spyOn(Comparison.prototype, 'finish').mockImplementation(async function (this: Comparison, ...args) {
    before();
    const isWhole = await finish.apply(this, args);
    wholes.push(isWhole);
    return isWhole;
  });
  return wholes;
}

async function fillKeys({ fleet, pass }: Scene): Promise<void> {
  for (let n = 0; n < folders.length; n++) fleet.migration.source.put(keyOf(n), 'first');
  await pass(5000);
}

function send(
  { fleet }: Scene,
  at: SimGateway,
  method: Method,
  path: string,
  body: string,
  done: (status: number) => void,
): void {
  fleet.migration.process(at)?.request(method, path, body, ({ status }) => done(status));
}

function cutOver(
  { fleet }: Scene,
  at: SimGateway,
  subject: object,
  done: (report: StepReport) => void = () => {},
): void {
  const order = { ...subject, phase: 'cutover', skip: mostGates, reason: 'test' };
  fleet.migration.process(at)?.order('step', order, (_, body) => done(body as StepReport));
}

describe('the cutover of a large tree', () => {
  test.each([
    ['nobody', 'never', 0],

    ['the coordinator', 'step', 3],
    ['the coordinator', 'done', 3],
    ['the coordinator', 'done', 0],
    ['another gateway', 'hold', 3],
  ])(
    'loses no acknowledged write, and overwrites no direct write unseen, if %s crashes at the stage "%s" (group of %i)',
    async (victim, crashStage, groupSize) => {
      const script = async (scene: Scene): Promise<void> => {
        const { fleet, pass } = scene;
        const { migration } = fleet;
        const { source } = migration;
        const owner = (): SimGateway => fleet.group.leader ?? scene.owner;
        await fillKeys(scene);
        const [direct, acknowledged]: [string[], string[]] = [[], []];
        let [next, isFenced, hasCrashed] = [0, false, false];
        const writeDirectly = (): void => source.put(must(direct[direct.push(keyOf(next++)) - 1]), 'direct');
        const wholes = watchPauses(() => folders.forEach(writeDirectly));
        migration.onStage = (coordinator, { stage }) => {
          isFenced = ['fence', 'step', 'done'].includes(stage);
          if (stage !== crashStage || hasCrashed) return;
          hasCrashed = true;
          const crashed =
            victim === 'the coordinator' ? coordinator : must(fleet.up.find((each) => each !== coordinator));
          crashed.crash('killed');
          fleet.queue.after(3000, () => fleet.restart(crashed));
        };
        const isOver = (): boolean => fleet.up.some((each) => migration.phaseOf(each, prefix) === 'cutover');
        for (let tick = 0; tick < 3000 && !isOver(); tick++) {
          if (tick % 600 === 0) cutOver(scene, owner(), { prefix });
          if (tick % 40 === 0 && !isFenced) writeDirectly();
          if (tick % 40 === 5) {
            const key = keyOf(next++);
            const at = must(fleet.up[tick % fleet.up.length]);
            send(
              scene,
              at,
              'PUT',
              `/v1/kv/${key}`,
              'client',
              (status) => status === 200 && acknowledged.push(key),
            );
          }
          await pass(20);
        }
        // Clients overwrite every key before reverse replication can compare anything.
        for (const gateway of fleet.gateways) migration.links.cut(gateway, 12_000);
        await pass(10_000);
        expect([isOver(), wholes.at(-1)]).toEqual([true, false]);
        const valueHere = (key: string): unknown => readReplica(owner(), key).value;
        expect(acknowledged.filter((key) => valueHere(key) !== 'client')).toEqual([]);
        const unseen = direct.filter((key) => valueHere(key) !== 'direct');
        for (const key of [...direct, ...acknowledged])
          send(scene, owner(), 'PUT', `/v1/kv/${key}`, 'later', () => {});
        await pass(10_000);

        const isContested = (key: string): boolean =>
          Boolean(owner().store.get(Kind.copiedBack, `q/${key}`)?.value);
        expect([unseen.length > 0, acknowledged.length > 0]).toEqual([true, true]);
        expect(
          unseen.filter(
            (key) => valueHere(key) !== 'later' || source.get(key) !== 'direct' || !isContested(key),
          ),
        ).toEqual([]);
        expect(acknowledged.filter((key) => source.get(key) !== 'later' || isContested(key))).toEqual([]);
      };
      await play(script, groupSize, plan);
    },
  );

  test('names the direct writes that its write pause has missed', async () => {
    const script = async (scene: Scene): Promise<void> => {
      await fillKeys(scene);
      watchPauses(() => folders.forEach((_, n) => scene.fleet.migration.source.put(keyOf(n), 'direct')));
      let message = '';
      cutOver(scene, scene.owner, { prefix }, (report) => ({ message } = report));
      await scene.pass(15_000);
      const unseen = folders.filter((_, n) => readReplica(scene.owner, keyOf(n)).value !== 'direct');
      expect(message).toContain(`Written directly at Consul meanwhile: ${unseen.length} keys`);
    };
    await play(script, 0, plan);
  });

  test('does not rely on its pass once Consul has been restored', async () => {
    const script = async (scene: Scene): Promise<void> => {
      const { source } = scene.fleet.migration;
      await fillKeys(scene);
      const snapshot = source.snapshot();
      source.put(keyOf(1), 'lost in the restore');
      scene.fleet.migration.onStage = (_, { stage }) => stage === 'compare' && source.restore(snapshot);
      let result = '';
      cutOver(scene, scene.owner, { prefix }, (report) => ({ result } = report));
      await scene.pass(20_000);
      expect([result !== '', readReplica(scene.owner, keyOf(1)).value]).toEqual([true, 'first']);
    };
    await play(script, 0, plan);
  });
});

test('a cutover that is aborted after its term key has risen fails no write', async () => {
  await play(async (scene) => {
    const { fleet, owner, other, pass } = scene;
    const { links } = fleet.migration;
    send(scene, owner, 'PUT', `/v1/kv/${keyOf(0)}`, 'before', () => {});
    await pass(1000);
    const statuses: number[] = [];
    // The request arrives at Consul, and its response is late.
    fleet.migration.source.onChange = (key) => {
      if (!key.startsWith('_gw/term/')) return;
      fleet.migration.source.onChange = () => {};
      links.cut(owner, 4000);
      send(scene, other, 'PUT', `/v1/kv/${keyOf(0)}`, 'meanwhile', (status) => statuses.push(status));
    };
    let result = '';
    cutOver(scene, owner, { prefix }, (report) => ({ result } = report));
    await pass(10_000);
    expect([result, statuses]).toEqual(['called-off', [200]]);
  });
});

test('a restarted owner whose check of the term key is slow does not reset the key of the next cutover', async () => {
  await play(async (scene) => {
    const { fleet, owner, pass } = scene;
    const { links, source } = fleet.migration;
    send(scene, owner, 'PUT', `/v1/kv/${keyOf(0)}`, 'before', () => {});
    await pass(1000);
    owner.crash('killed');
    fleet.restart(owner);
    await pass(10_000);
    const before = Number(source.get(`_gw/term/${prefix}`));
    const terms: number[] = [];
    source.onChange = (key) => key === `_gw/term/${prefix}` && terms.push(Number(source.get(key)));
    let result = '';
    links.proxy = (name, request) => {
      if (name !== owner.name || !request.startsWith(`GET /v1/kv/_gw/term/${prefix}`)) return undefined;
      links.proxy = () => undefined;
      fleet.queue.after(1, () => cutOver(scene, owner, { prefix }, (report) => ({ result } = report)));
      return 3000;
    };
    await pass(15_000);
    expect([result, Math.min(...terms) > before]).toEqual(['done', true]);
  });
});

describe('the cutover of a large catalog', () => {
  const catalog = { kind: 'catalog', prefix: '' };
  const node = (n: number) => ({ Node: `large-${n}`, Address: '192.0.2.9' });
  const check = (n: number, Output: string) => ({
    ...node(n),
    Address: undefined,
    CheckID: 'c',
    Name: 'c',
    Status: 'passing',
    Output,
  });
  const direct = ({ fleet }: Scene, verb: string, body: object): unknown =>
    fleet.migration.source.ask('PUT', `/v1/catalog/${verb}`, JSON.stringify(body));
  const outputAt = ({ store }: SimGateway, n: number): string =>
    checkValue(must(getCheck(store, node(n).Node, 'c'))).output;

  async function fill(scene: Scene): Promise<void> {
    for (let n = 0; n < 100; n++)
      direct(scene, 'register', {
        ...node(n),
        Service: { Service: `s${n}` },
        Check: check(n, 'first'.padEnd(3000)),
      });
    await scene.pass(10_000);
  }

  test('has every write through a gateway at the step, and adopts the direct ones afterwards', async () => {
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, owner, other, pass } = scene;
      await fill(scene);
      const wholes = watchPauses(() => {
        for (let n = 60; n < 80; n++)
          direct(scene, 'register', { ...node(n), Service: { ID: 'new', Service: `s${n}` } });
        for (let n = 80; n < 90; n++) direct(scene, 'deregister', { ...node(n), ServiceID: `s${n}` });
        for (const n of [98, 99]) direct(scene, 'register', { ...node(n), Check: check(n, 'direct') });
      });
      let message = '';
      cutOver(scene, owner, catalog, (report) => ({ message } = report));
      const acknowledged: number[] = [];
      // A gateway does not store a transaction on the catalog by itself, and the output of a passing check wakes no watch.
      const write = (n: number): void =>
        send(
          scene,
          other,
          'PUT',
          '/v1/txn',
          JSON.stringify([{ Check: { Verb: 'set', Check: check(n, 'client') } }]),
          (status) => status === 200 && acknowledged.push(n),
        );
      for (let tick = 0; tick < 1000 && fleet.migration.catalog.phaseOf(owner) !== 'cutover'; tick++) {
        if (tick % 20 === 0) write(tick / 20);
        await pass(10);
      }
      expect([wholes, acknowledged.length > 0]).toEqual([[false], true]);
      expect(acknowledged.filter((n) => outputAt(owner, n) !== 'client')).toEqual([]);
      write(99);
      await pass(20_000);
      expect(message).toContain('Written directly at Consul meanwhile, and copied');
      expect([outputAt(other, 98), outputAt(other, 99)]).toEqual(['direct', 'client']);
      for (let n = 60; n < 80; n++) expect(getService(other.store, node(n).Node, 'new')).toBeDefined();
      for (let n = 80; n < 90; n++) expect(getService(other.store, node(n).Node, `s${n}`)).toBeUndefined();
    };
    await play(script, 0, { ...plan, migratesCatalog: true });
  });

  test('says that direct registrations may be missing if it cannot look for them after the step', async () => {
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, owner, pass } = scene;
      await fill(scene);
      watchPauses(() => {
        for (let n = 60; n < 90; n++)
          direct(scene, 'register', { ...node(n), Service: { ID: 'new', Service: `s${n}` } });
      });
      jest.spyOn(ReplicationRun.prototype, 'closeCatalog').mockRejectedValue(new Error('Consul is silent'));
      let report: StepReport | undefined;
      cutOver(scene, owner, catalog, (made) => (report = made));
      await pass(20_000);
      expect(report?.directWrites).toMatch(/may be missing \(.*Consul is silent.*repeat them at a gateway/);
      for (let n = 60; n < 90; n++) {
        const body = JSON.stringify({ ...node(n), Service: { ID: 'new', Service: `s${n}` } });
        send(scene, owner, 'PUT', '/v1/catalog/register', body, () => {});
      }
      await pass(5000);
      expect(fleet.up.filter(({ store }) => !getService(store, node(89).Node, 'new'))).toEqual([]);
    };
    await play(script, 0, { ...plan, migratesCatalog: true });
  });

  test('keeps what clients register after the step, also unchanged, though it was deregistered directly before', async () => {
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, owner, other, pass } = scene;
      // The pause must miss these deregistrations. Without a check, the audit of instances would find them.
      for (const n of [95, 96, 97]) {
        const Check = { ...check(n, ''), CheckID: 'of-service', ServiceID: `s${n}` };
        direct(scene, 'register', { ...node(n), Service: { Service: `s${n}` }, Check });
      }
      await fill(scene);
      watchPauses(() => {
        for (const n of [95, 96, 97]) direct(scene, 'deregister', { ...node(n), ServiceID: `s${n}` });
        direct(scene, 'deregister', { ...node(98), CheckID: 'c' });
        direct(scene, 'deregister', node(99));
      });
      cutOver(scene, owner, catalog);
      for (let tick = 0; tick < 1000 && fleet.migration.catalog.phaseOf(owner) !== 'cutover'; tick++)
        await pass(10);
      const statuses: number[] = [];
      for (const body of [
        { ...node(96), Service: { Service: 's96' } },
        { ...node(97), Check: { ...check(97, 'client'), CheckID: 'own', ServiceID: 's97' } },
        { ...node(98), Check: check(98, 'first'.padEnd(3000)) },
        node(99),
      ])
        send(scene, owner, 'PUT', '/v1/catalog/register', JSON.stringify(body), (status) =>
          statuses.push(status),
        );
      await pass(20_000);
      expect(statuses).toEqual([200, 200, 200, 200]);
      const rows = [
        getService(other.store, node(95).Node, 's95'),
        getService(other.store, node(96).Node, 's96'),
        getCheck(other.store, node(97).Node, 'own'),
        getCheck(other.store, node(98).Node, 'c'),
        getNode(other.store, node(99).Node),
      ];
      expect(rows.map(Boolean)).toEqual([false, true, true, true, true]);
    };
    await play(script, 0, { ...plan, migratesCatalog: true });
  });

  test('compares everything in the pause if a gateway has restarted since the pass began', async () => {
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, owner, other, pass } = scene;
      await fill(scene);
      const change = (ID: string): unknown =>
        direct(scene, 'register', { ...node(0), Service: { ID, Service: 's0' } });
      const wholes = watchPauses(() => void change('in the pause'));
      change('before');
      cutOver(scene, owner, { ...catalog, hold: '10s' });
      fleet.migration.source.onChange = (key) => {
        if (!key.startsWith('_gw/checkpoint/')) return;
        fleet.migration.links.cut(owner, 4000);
        other.crash('killed');
        fleet.restart(other);
      };
      const finish = jest.mocked(Reflect.get(Comparison.prototype, 'finish'));
      await pass(30_000);
      expect([wholes, finish.mock.contexts]).toMatchObject([
        [true],
        [{ whyWhole: expect.stringContaining('has no record') }],
      ]);
    };
    await play(script, 0, { ...plan, migratesCatalog: true });
  });
});
