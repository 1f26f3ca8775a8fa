import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { topic } from '../../../src/state/topics.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { Rng } from '../lib/rng.ts';
import { ap, creating, eu, ThreeRegions, us, withhold } from '../lib/three-regions.ts';

// Hosts compete for locks through any gateway, while the hosts and the zones change regions. Regions are cut off or miss records,
// and gateways crash. `SEEDS=50` runs more seeds.

const regions = [eu, us, ap];
const hosts = ['host-0', 'host-1', 'host-2', 'host-3'];
const locks = ['a/leader', 'b/leader'];
/** A session lasts for twice its TTL. Clients count on that, less what clocks may drift. */
const [ttl, leaseMs] = ['5s', 9950];
const runMs = 240_000;

interface Contender {
  readonly id: string;
  readonly key: string;
  /** Its session lasts at least until then. */
  untilMs: number;
  /** Since when it has the lock. */
  sinceMs?: number;
  hasEnded: boolean;
}

/** One version of a session: who has logged it, and who owns the session from then on. Undefined: it has ended. */
interface Version {
  readonly by: string | undefined;
  readonly owner: string | undefined;
}

class Run {
  readonly contenders: Contender[] = [];
  /** By session and stamp. */
  readonly #versions = new Map<string, Map<number, Version>>();
  readonly #world: ThreeRegions;
  readonly #rng: Rng;

  constructor(world: ThreeRegions, rng: Rng) {
    this.#world = world;
    this.#rng = rng;
  }

  get histories(): readonly (readonly Version[])[] {
    return [...this.#versions.values()].map((each) =>
      [...each].toSorted(([a], [b]) => a - b).map(([, v]) => v),
    );
  }

  async play(): Promise<void> {
    const { quiet } = this.#world;
    for (const gateway of quiet.fleet.up) this.#observe(gateway);
    for (const host of hosts) await quiet.do(quiet.at(0), this.#world.attaching(host, eu));
    await quiet.pass(1000);
    for (const [i, host] of hosts.entries()) this.#contend(host, must(locks[i % locks.length]));
    this.#every(5000, () => this.#moveHostAndZone());
    this.#every(20_000, () => this.#strike());
    await quiet.pass(runMs);
  }

  #observe(gateway: SimGateway): void {
    const { loop, machine } = gateway.process;
    loop.onCommit((touched) => {
      for (const { id } of this.contenders) {
        const row = touched.has(topic.session(id)) ? gateway.store.get(Kind.session, id) : undefined;
        if (row === undefined) continue;
        const owner = row.value === null ? undefined : machine.replica.writerOf(row);
        const version = { by: machine.replica.writer(row.origin)?.nodeId, owner };
        this.#versions.set(
          id,
          (this.#versions.get(id) ?? new Map<number, Version>()).set(row.stamp, version),
        );
      }
    });
  }

  #every(ms: number, work: () => boolean | void): void {
    this.#after(this.#rng.range(0.5, 1.5) * ms, () => work() !== false && this.#every(ms, work));
  }

  #after(ms: number, work: () => void): void {
    this.#world.quiet.fleet.queue.after(ms, work);
  }

  #send(command: Command, gateway = this.#rng.pick(this.#world.quiet.fleet.up)): Promise<CommandOutcome> {
    return this.#world.quiet.send(gateway, command);
  }

  /** A client with one session, which stops without a word after a while. Then the next one starts. */
  #contend(host: string, key: string): void {
    const [world, rng] = [this.#world, this.#rng];
    const { fleet } = world.quiet;
    const id = `${rng.hex(8)}-${rng.hex(4)}-4${rng.hex(3)}-8${rng.hex(3)}-${rng.hex(12)}`;
    const contender: Contender = { id, key, untilMs: fleet.nowMs + leaseMs, hasEnded: false };
    const diesMs = fleet.nowMs + rng.range(10_000, 100_000);
    this.contenders.push(contender);
    void this.#send(creating(id, host, { ttl }));
    this.#every(1000, () => {
      const sentMs = fleet.nowMs;
      if (contender.hasEnded || sentMs > diesMs) {
        this.#contend(host, key);
        return false;
      }
      void world.renewing(rng.pick(fleet.up), id).then((renewed) => {
        if (renewed === true) contender.untilMs = Math.max(contender.untilMs, sentMs + leaseMs);
        contender.hasEnded ||= renewed === false;
      });
      if (contender.sinceMs === undefined) void this.#acquire(contender);
      return true;
    });
  }

  async #acquire(contender: Contender): Promise<void> {
    const outcome = await this.#send(put(contender.key, '', { kind: 'acquire', session: contender.id }));
    if (outcome.kind === 'kv' && outcome.applied) contender.sinceMs ??= this.#world.quiet.fleet.nowMs;
  }

  #moveHostAndZone(): void {
    const [world, rng] = [this.#world, this.#rng];
    const [region, index] = [rng.pick(regions), rng.pick([...hosts.keys()])];
    const [gateway] = world.of(region);
    if (gateway !== undefined) void this.#send(world.attaching(must(hosts[index]), region), gateway);
    const prefix = must(locks[index % locks.length]).slice(0, 2);
    if (rng.chance(0.6))
      void this.#send({ kind: 'zone-delegate', prefix, toNodeId: must(world.owners[region]) });
  }

  #strike(): void {
    const [world, rng] = [this.#world, this.#rng];
    const [region, gateway] = [rng.pick(regions), rng.pick(world.quiet.fleet.up)];
    const faults: (() => () => void)[] = [
      () => world.cutOff(region),
      () => world.cutOff(region),
      () => withhold(world.of(region), '"kind":2,"key"'),
      () => withhold(world.of(region), '/leader"'),
      () => {
        gateway.crash('killed');
        return () => {
          world.restart(gateway);
          this.#observe(gateway);
        };
      },
    ];
    this.#after(rng.chance(0.4) ? rng.range(30_000, 60_000) : rng.range(500, 8000), rng.pick(faults)());
  }
}

const seeds = Array.from({ length: Number(process.env['SEEDS'] ?? 6) }, (_, i) => `${i + 1}`);
const totals = { moves: 0, holders: 0 };

test.each(seeds)(
  'no lock has two holders, and only its owner writes a session: seed %s',
  async (seed) => {
    const rng = new Rng(`session moves ${seed}`);
    const world = await ThreeRegions.start(
      regions.map(() => rng.chance(0.5)),
      seed,
    );
    const run = new Run(world, rng);
    await run.play().finally(world.close);
    const holders = run.contenders.filter(({ sinceMs }) => sinceMs !== undefined);
    const overlap = (a: Contender, b: Contender): boolean =>
      a.key === b.key && Math.min(a.untilMs, b.untilMs) > Math.max(must(a.sinceMs), must(b.sinceMs));
    expect(holders.filter((a) => holders.some((b) => a !== b && overlap(a, b)))).toEqual([]);
    const steps = run.histories.flatMap((all) =>
      all.slice(1).map((next, i) => [must(all[i]), next] as const),
    );
    expect(steps.filter(([before, next]) => next.by !== before.owner)).toEqual([]);
    totals.moves += steps.filter(([, { by, owner }]) => owner !== undefined && owner !== by).length;
    totals.holders += holders.length;
  },
  120_000,
);

test('those seeds have moved sessions, and changed the holders of locks', () => {
  expect(totals.moves).toBeGreaterThan(5 * seeds.length);
  expect(totals.holders).toBeGreaterThan(3 * seeds.length);
});
