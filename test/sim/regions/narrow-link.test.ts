import { describe, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { planGroup } from '../../../src/node/groups/group-forming.ts';
import { getAcl } from '../../../src/state/acl/values.ts';
import type { Command } from '../../../src/state/command.ts';
import { getCheck } from '../../../src/state/catalog/catalog.ts';
import { groupOrigin } from '../../../src/state/groups.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { check, kvOp, register } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { QuietFleet } from '../lib/quiet-fleet.ts';
import { creating } from '../lib/three-regions.ts';

// A group in eu owns all keys, and three gateways in us are behind a narrow link. Times are virtual.

const groupId = '99999999-9999-4999-8999-999999999990';
const id = '00000000-0000-4000-8000-000000000001';

interface Burst {
  readonly mbit: number;
  readonly writes: number;
  /** Of each write. */
  readonly keys: number;
  readonly valueBytes: number;
  /** How many times faster than the link it is written. */
  readonly pace: number;
}

const bursts: Readonly<Record<string, Burst>> = {
  'large values at 4 Mbit/s': { mbit: 4, writes: 25, keys: 4, valueBytes: 80_000, pace: 20 },
  'large values at 50 Mbit/s': { mbit: 50, writes: 190, keys: 4, valueBytes: 80_000, pace: 4 },
  'many small writes at 4 Mbit/s': { mbit: 4, writes: 6000, keys: 1, valueBytes: 900, pace: 4 },
  'a writer that is just faster than 4 Mbit/s': {
    mbit: 4,
    writes: 1500,
    keys: 1,
    valueBytes: 10_000,
    pace: 1.1,
  },
};

class TwoRegions {
  readonly quiet = new QuietFleet('1', 2);
  readonly #burst: Burst;

  constructor(burst: Burst) {
    this.#burst = burst;
    this.quiet.fleet.network.faults.mbit = burst.mbit;
  }

  get us(): readonly SimGateway[] {
    return this.quiet.fleet.up.filter(({ region }) => region === 1);
  }

  async start(): Promise<void> {
    const { quiet } = this;
    for (let i = 0; i < 6; i++) quiet.fleet.addGateway();
    await quiet.pass(4000);
    const { swim, replica } = quiet.at(0).process.machine;
    const wish = { id: groupId, name: 'eu', servers: ['g0', 'g2', 'g4'], region: '' };
    await this.do(planGroup({ ...wish, members: swim.members(), groups: replica.groups }) as Command);
    await quiet.pass(3000);
    await this.do({ kind: 'zone-delegate', prefix: '', toNodeId: groupId });
    await this.do({
      kind: 'acl-bootstrap',
      accessorId: id,
      secretId: 's',
      createTime: '',
      resetIndex: 0,
      by: 'request',
    });
    await quiet.pass(3000);
  }

  do(command: Command): Promise<unknown> {
    return this.quiet.do(this.quiet.at(0), command);
  }

  cut(): () => void {
    return this.quiet.fleet.network.cut((a, b) => a.region !== b.region);
  }

  write(): Promise<unknown> {
    const { mbit, writes, keys, valueBytes, pace } = this.#burst;
    const value = new Uint8Array(valueBytes);
    const all = Array.from({ length: writes }, async (_, n) => {
      await new Promise<void>((go) =>
        this.quiet.fleet.queue.after((n * keys * valueBytes) / (125 * mbit * pace), go),
      );
      const ops = Array.from({ length: keys }, (__, i) => ({ ...kvOp('set', `job/${n}/${i}`), value }));
      expect(await this.quiet.send(this.quiet.at(0), { kind: 'txn', ops })).toMatchObject({
        errors: [],
      });
    });
    return Promise.all(all);
  }

  async untilDone(work: Promise<unknown>): Promise<void> {
    const done = work.then(() => true);
    while (!(await Promise.race([done, Promise.resolve(false)]))) await this.quiet.pass(100);
  }

  /** A revocation, a session, a change of health and a grant must reach all of us within 5 s. */
  async sendUrgent(): Promise<void> {
    await this.do({ kind: 'acl-delete', table: 'token', id });
    await this.do(creating(id, 'g0', { ttl: '' }));
    await this.do(register('db', [{ ...check('db', 'up', 'critical'), output: 'x'.repeat(30_000) }]));
    await this.do({ kind: 'zone-delegate', prefix: 'other/', toNodeId: this.quiet.at(2).nodeId });
    const hasAll = ({ store, process }: SimGateway): boolean =>
      getAcl(store, 'token', id) === undefined &&
      getSession(store, id) !== undefined &&
      getCheck(store, 'db', 'up') !== undefined &&
      process.machine.replica.zones.some(({ prefix }) => prefix === 'other/');
    await this.quiet.until(() => this.us.every(hasAll), 5000);
  }

  /** The bytes that cross, and the time until us has all, each as a share of its goal. */
  async measure(work: () => Promise<unknown>): Promise<readonly number[]> {
    const { quiet } = this;
    const { fleet } = quiet;
    const { mbit, writes, keys, valueBytes } = this.#burst;
    const crossed = (): number =>
      fleet.gateways.reduce((sum, each) => sum + fleet.network.trafficOf(each).wanBytes, 0);
    const [bytes, bytesBefore, startMs] = [writes * keys * valueBytes, crossed(), fleet.nowMs];
    await work();
    const headAt = (gateway: SimGateway): number => fleet.seenUpTo(gateway, groupOrigin(groupId));
    const head = headAt(quiet.at(0));
    while (this.us.some((each) => headAt(each) < head) && fleet.nowMs - startMs < 200_000)
      await quiet.pass(200);
    const tookMs = fleet.nowMs - startMs;
    await quiet.pass(5000);
    return [(crossed() - bytesBefore) / (1.6 * bytes), tookMs / ((2 * bytes) / (125 * mbit) + 15_000)];
  }
}

describe.each(Object.entries(bursts))('%s', (_, burst) => {
  test.each(['lives', 'dies'])(
    'an import whose relay %s crosses about once, and urgent entries pass it',
    async (fate) => {
      const world = new TwoRegions(burst);
      const { quiet } = world;
      await world.start();
      const shares = await world.measure(async () => {
        const written = world.write();
        await quiet.pass(1500);
        const sentBy = (gateway: SimGateway): number => quiet.fleet.network.trafficOf(gateway).sentBytes;
        if (fate === 'dies') must(world.us.toSorted((a, b) => sentBy(b) - sentBy(a))[0]).crash('a test');
        await quiet.pass(1500);
        await world.sendUrgent();
        await world.untilDone(written);
      });
      expect(shares.filter((share) => share > 1)).toEqual([]);
    },
  );

  test('the backlog of a cut crosses about once, and urgent entries pass it', async () => {
    const world = new TwoRegions({ ...burst, pace: 20 });
    const { quiet } = world;
    await world.start();
    const heal = world.cut();
    await quiet.pass(40_000);
    await world.untilDone(world.write());
    const shares = await world.measure(async () => {
      heal();
      await quiet.until(() => world.us.some(({ process }) => process.machine.replication.isFetching()));
      await quiet.pass(2000);
      await world.sendUrgent();
    });
    expect(shares.filter((share) => share > 1)).toEqual([]);
  });

  test('a region with empty disks fetches all about once, and urgent entries pass that', async () => {
    const world = new TwoRegions({ ...burst, pace: 20 });
    const { fleet } = world.quiet;
    await world.start();
    for (const gateway of world.us) fleet.leave(gateway);
    await world.quiet.pass(10_000);
    await world.untilDone(world.write());
    const shares = await world.measure(async () => {
      while (world.us.length < 3) fleet.addGateway();
      await world.quiet.until(() => world.us.some(({ process }) => process.machine.replication.isFetching()));
      await world.quiet.pass(2000);
      await world.sendUrgent();
    });
    expect(shares.filter((share) => share > 1)).toEqual([]);
  });
});
