import { getAcl, listAcl } from '../../../src/state/acl/values.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { aclFeed, followsOf, servicesFeed } from '../../../src/state/sharing/settings.ts';
import { keyOfTopic, topic } from '../../../src/state/topics.ts';
import { Rng } from '../lib/rng.ts';
import { addPolicy, backUp, bootstrap, has, keysOf, putToken, register, share } from './operators.ts';
import { valueBytesMax, World, type Datacenter, type SimGateway } from './world.ts';

export interface Plan {
  readonly seed: number;
  readonly datacenters: number;
  readonly seconds: number;
}

const dayMs = 24 * 3600 * 1000;
const tokenTopic = topic.aclToken('');

function prefixOf({ name }: Datacenter): string {
  return `${name}/`;
}

function fill(home: Datacenter): void {
  home.put(`${prefixOf(home)}anchor`, 'never deleted');
  register(home, 'n0', 'web');
  share(home, [prefixOf(home)]);
}

/** dc0 is the home of all ACLs. Each datacenter follows the keys and services of the next two. */
function federate(world: World): void {
  const primary = world.datacenter(0);
  for (const home of world.datacenters) fill(home);
  bootstrap(primary);
  share(primary, [], true);
  const policies = Array.from({ length: 10 }, () => addPolicy(primary));
  for (let n = 0; n < 110; n++) putToken(primary, policies.slice(n % 10, (n % 10) + 1));
  for (const follower of world.datacenters) followAll(follower);
}

function followAll(follower: Datacenter): void {
  const { world, number } = follower;
  if (number > 0) follower.follow(world.datacenter(0), aclFeed);
  for (const ahead of [1, 2]) {
    const home = world.datacenter((number + ahead) % world.datacenters.length);
    follower.follow(home, keysOf(prefixOf(home)), servicesFeed);
  }
}

/** Calls `act` at random times until `endMs`. */
function repeat(world: World, rng: Rng, meanMs: number, endMs: number, act: () => void): void {
  const next = (): unknown =>
    world.after(rng.exponential(meanMs), () => {
      if (world.nowMs >= endMs) return;
      act();
      next();
    });
  next();
}

function writeData(home: Datacenter, rng: Rng): void {
  const key = `${prefixOf(home)}${rng.below(80)}`;
  const node = `n${1 + rng.below(5)}`;
  rng.pick([
    () => home.put(key, rng.hex(8)),
    () => home.put(key, rng.hex(8)),
    () => home.put(`private/${key}`, rng.hex(8)),
    () => home.do({ kind: 'kv-delete', key }),
    () => register(home, node, rng.pick(['web', 'web', 'private']), rng.pick(['passing', 'critical'])),
    () => home.do({ kind: 'catalog-deregister', node, serviceId: '', checkId: '' }),
  ])();
}

function writeAcls(primary: Datacenter, rng: Rng): void {
  const tokens = listAcl(primary.view, 'token').filter(({ value }) => value.description === '');
  const policies = listAcl(primary.view, 'policy').filter(({ value }) => value.description === '');
  const id = rng.pick(tokens).value.accessorId;
  rng.pick([
    () => putToken(primary, [addPolicy(primary)]),
    () => putToken(primary, [addPolicy(primary)], { id }),
    () => primary.do({ kind: 'acl-delete', table: 'token', id }),
    () =>
      policies.length > 5 &&
      primary.do({ kind: 'acl-delete', table: 'policy', id: rng.pick(policies).value.id }),
  ])();
}

/** Judges every commit of a follower. */
class Judge {
  readonly problems = new Set<string>();
  /** Tokens that a restore at home may have brought back. */
  readonly restored = new Set<string>();
  readonly #revoked = new WeakMap<SimGateway, Set<string>>();

  commit(gateway: SimGateway, touched: ReadonlySet<string>): void {
    const { datacenter, state, isWriter } = gateway;
    const { store: view } = state;
    const revoked = this.#revoked.get(gateway) ?? new Set<string>();
    this.#revoked.set(gateway, revoked);
    const problem = (text: string): unknown => this.problems.add(`${datacenter.name}: ${text}`);
    for (const each of touched) {
      const key = keyOfTopic(each);
      if (key?.endsWith('/anchor') && !view.get(Kind.kv, key)?.value)
        problem(`deleted ${key}, which nobody deleted at home`);
      if (!each.startsWith(tokenTopic) || datacenter.number === 0) continue;
      const id = each.slice(tokenTopic.length);
      if (!has(view, 'token', id)) revoked.add(id);
      else if (revoked.has(id) && !this.restored.has(id)) problem('a revoked token has returned');
    }
    if (!isWriter || !touched.has(topic.acl)) return;
    const tokens = touched.has(topic.aclShared)
      ? listAcl(view, 'token')
      : [...touched].flatMap(
          (each) =>
            (each.startsWith(tokenTopic) && getAcl(view, 'token', each.slice(tokenTopic.length))) || [],
        );
    const isDangling = tokens.some(({ value }) => value.policies.some((id) => !has(view, 'policy', id)));
    if (isDangling) problem('a token links to a policy that is missing');
  }

  /** Call it when all faults have been over for a while. */
  end({ datacenters, sent }: World): void {
    if (sent.some((key) => key.startsWith('private'))) this.problems.add('an unshared row was sent');
    for (const follower of datacenters) {
      const { view, name, wallMs, world } = follower;
      for (const { home, feed, id } of followsOf(view)) {
        const [copy, original] = follower.bothSides(world.datacenter(home), feed);
        if (JSON.stringify(copy) !== JSON.stringify(original))
          this.problems.add(`${name}: ${id} differs from its home`);
        const ageMs = follower.ageMs(world.datacenter(home), feed) ?? Infinity;
        if (ageMs > 3000) this.problems.add(`${name}: ${id} is ${ageMs} ms old`);
      }
      if (view.highestIndex() > (wallMs + 1000) * 1000)
        this.problems.add(`${name} has taken another datacenter's time`);
    }
  }
}

/** Runs a federation with cuts, stalls, restarts, failovers, restores, rebuilt homes and wrong clocks. Returns what went wrong. */
export async function runFaults({ seed, datacenters, seconds }: Plan): Promise<readonly string[]> {
  const [rng, world, judge] = [new Rng(`sharing ${seed}`), new World(datacenters), new Judge()];
  const endMs = seconds * 1000;
  for (const each of world.datacenters) each.clockMs = rng.between(0, 30) * dayMs;
  federate(world);
  world.onCommit = (gateway, touched) => judge.commit(gateway, touched);
  const primary = world.datacenter(0);
  for (const home of world.datacenters) repeat(world, rng, 500, endMs, () => writeData(home, rng));
  repeat(world, rng, 300, endMs, () => writeAcls(primary, rng));
  const backups = new Map<Datacenter, ReturnType<typeof backUp>>();
  const later = (undo: () => unknown): unknown => world.after(rng.between(1000, 8000), undo);
  const cut = (gateway: SimGateway): void => {
    gateway.isCut = true;
    later(() => (gateway.isCut = false));
  };
  const stall = ({ standby }: Datacenter, ms: number): void => {
    standby.stalledSinceMs ??= world.nowMs;
    world.after(ms, () => {
      standby.stalledSinceMs = undefined;
      standby.datacenter.gossipSoon();
    });
  };
  const faults: readonly ((at: Datacenter) => unknown)[] = [
    (at) => at.gateways.forEach(cut),
    (at) => rng.pick(at.gateways).restart(),
    (at) => at.failOver(),
    (at) => (at.clockMs += rng.between(0, dayMs)),
    // Its followers move to a gateway that is behind.
    (at) => {
      stall(at, 9000);
      world.after(2000, () => cut(at.writer));
    },
    (at) => {
      const backup = backups.get(at);
      backups.set(at, backUp(at));
      if (backup === undefined) return;
      if (at === primary)
        for (const { value } of listAcl(backup.archive, 'token')) judge.restored.add(value.accessorId);
      at.do(backup);
    },
    (at) => {
      if (at === primary) return;
      at.rebuild();
      backups.delete(at);
      share(at, [prefixOf(at)]);
      followAll(at);
    },
  ];
  const fault = (at: Datacenter): unknown => rng.pick(faults)(at);
  repeat(world, rng, 10_000 / datacenters, endMs, () => fault(rng.pick(world.datacenters)));
  repeat(world, rng, 4000, endMs, () => fault(primary));
  await world.run(endMs + 11_000);
  // Operators refill the rebuilt homes, and accept them.
  backups.clear();
  for (const home of world.datacenters) fill(home);
  await world.run(100);
  for (const follower of world.datacenters) followAll(follower);
  await world.run(15_000);
  judge.end(world);
  return [...judge.problems];
}

export interface Figures {
  /** For each change of a key or token at the other homes: how long it took to each follower, in milliseconds. */
  readonly arrivalsMs: readonly number[];
  /** The same in round trips, at most. */
  readonly roundTripsMax: number;
  readonly ageMsMax: number;
  /** Of dc1's keys at dc0. */
  readonly copied: { readonly rows: number; readonly skipped: number; readonly foreign: number };
}

/** Measures a federation without faults. dc1 may flood its followers with 1,000 rows a second, or send them bad rows. */
export async function runBadHome(
  { seed, datacenters, seconds }: Plan,
  how: 'well' | 'flood' | 'poison',
): Promise<Figures> {
  const [rng, world] = [new Rng(`bad home ${seed}`), new World(datacenters)];
  federate(world);
  await world.run(3000);
  const [primary, bad, endMs] = [world.datacenter(0), world.datacenter(1), world.nowMs + seconds * 1000];
  const written = new Map<string, readonly [Datacenter, number]>();
  const arrivalsMs: number[] = [];
  let [roundTripsMax, ageMsMax] = [0, 0];
  world.onCommit = ({ datacenter, isWriter }, touched) => {
    for (const each of touched) {
      const [home, atMs = 0] = written.get(each) ?? [];
      if (home === undefined || home === datacenter || !isWriter) continue;
      arrivalsMs.push(Math.round(world.nowMs - atMs));
      roundTripsMax = Math.max(roundTripsMax, (world.nowMs - atMs) / (2 * world.delayMs(home, datacenter)));
    }
  };
  for (const home of world.datacenters.filter((each) => each !== bad)) {
    repeat(world, rng, 1000, endMs, () => {
      const key = prefixOf(home) + rng.hex(8);
      home.put(key, 'x');
      written.set(topic.key(key), [home, world.nowMs]);
    });
  }
  repeat(world, rng, 1000, endMs, () =>
    written.set(topic.aclToken(putToken(primary, [])), [primary, world.nowMs]),
  );
  repeat(world, rng, 300, endMs, () => {
    for (const follower of world.datacenters) {
      for (const { home, feed } of followsOf(follower.view).filter((each) => each.home !== bad.name)) {
        ageMsMax = Math.max(ageMsMax, follower.ageMs(world.datacenter(home), feed) ?? Infinity);
      }
    }
  });
  const own = rng.split('bad');
  if (how === 'flood') {
    repeat(world, own, 100, endMs, () => {
      for (let n = 0; n < 100; n++) bad.put(prefixOf(bad) + own.hex(8), 'x');
    });
  }
  if (how === 'poison') {
    repeat(world, own, 100, endMs, () =>
      bad.put(prefixOf(bad) + own.hex(8), 'x'.repeat(own.pick([1, valueBytesMax + 1]))),
    );
    bad.tamper = ({ rows, gone, ...rest }) => ({
      ...rest,
      gone: [...gone, 'dc0/anchor', 'dc2/anchor'],
      rows: rows.map(({ key, value }) =>
        own.pick([
          { key, value },
          { key: `foreign/${key}`, value },
          { key, value: value.subarray(1) },
          { key: 'dc2/anchor', value },
        ]),
      ),
    });
  }
  await world.run(seconds * 1000 + 1000);
  const { skipped = 0 } = primary.progress(bad, keysOf(prefixOf(bad))) ?? {};
  // The progress also counts rows that were fetched and still wait for the budget.
  const rows = [...primary.view.range(Kind.kv, prefixOf(bad), `${prefixOf(bad)}~`)].length;
  const [copy, original] = primary.bothSides(world.datacenter(2), keysOf('dc2/'));
  const foreign =
    [...primary.view.range(Kind.kv, 'foreign/', 'foreign0')].length +
    Number(copy['dc2/anchor'] !== original['dc2/anchor']);
  return {
    arrivalsMs: arrivalsMs.toSorted((a, b) => a - b),
    roundTripsMax,
    ageMsMax,
    copied: { rows, skipped, foreign },
  };
}
