import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { externalNodes } from '../../../src/state/zones/zones.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { Rng } from './rng.ts';
import { isOpen, orderStep } from './roam.ts';
import { runSeed, type RunOptions, type RunResult } from './run-seed.ts';
import type { HttpAnswer } from './sim-http.ts';
import { mostGates } from '../../support/skips.ts';

// Clients behind a round-robin balancer watch keys and lists of a group of three. The migration is finished meanwhile, and then
// servers restart, lose their disks and have wrong clocks.
//
// - A watcher takes a result only if its index is new, as Spring Cloud does, and must have the present data once all is quiet.
// - No `?cas=` succeeds over a write that its client has not seen.
// - No server shows a lower index than before, unless it has lost its disk.
// - Once all is quiet, all servers show the same indexes.

const lent = 'lent-0/';
const prefix = `${lent}watched/`;
const [copied, counters, busy] = [`${prefix}copied/`, `${prefix}counters/`, `${prefix}busy/`];
const watched = [
  `${copied}0?stale`,
  `${copied}?recurse&stale`,
  `${copied}?keys&stale`,
  `${counters}0?stale`,
  `${counters}?recurse&stale`,
  `${busy}1?stale`,
  `${busy}?recurse&stale`,
  `${busy}?keys&stale`,
  `${prefix}?recurse`,
];

interface Entry {
  readonly Key: string;
  readonly Value: string;
  readonly ModifyIndex: number;
}

const indexOf = ({ headers }: HttpAnswer): number => Number(headers['x-consul-index']);
const dataOf = ({ text }: HttpAnswer): string => text.replaceAll(/"(Create|Modify)Index":\d+/g, '');

class Clients {
  /** Whether clients write. */
  isBusy = false;
  swaps = 0;
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  /** By URL: what its watcher has taken last. */
  readonly #taken = new Map<string, HttpAnswer>();
  /** By disk and URL: the highest index shown. */
  readonly #shown = new WeakMap<object, Map<string, number>>();
  /** The values that a `?cas=` has replaced. Each value is written once. */
  readonly #replaced = new Set<string>();
  #writes = 0;

  constructor(fleet: Fleet, rng: Rng) {
    this.#fleet = fleet;
    this.#rng = rng;
  }

  start(): void {
    for (const url of watched) this.#repeat(150, () => this.#watch(url));
    for (let n = 0; n < 2; n++) this.#repeat(300, () => this.#swap());
    this.#repeat(150, () => this.#write());
  }

  /** Call it once all is quiet. */
  async check(when: string): Promise<void> {
    const checks = watched.map(async (url) => {
      const answers = await Promise.all(this.#fleet.gateways.map((at) => this.send('GET', url, '', at)));
      const all = answers.map((answer) => must(answer, `${when}: a server does not respond`));
      const taken = this.#taken.get(url);
      if (all.some((each) => taken === undefined || dataOf(each) !== dataOf(taken)))
        this.#problem(`${when}: the watcher of ${url} has missed a change`);
      // A result without keys has the index of all keys.
      const forms = new Set(all.map((each) => (each.status === 404 ? '' : `${indexOf(each)} ${each.text}`)));
      if (forms.size > 1)
        this.#problem(`${when}: the indexes of ${url} differ: ${all.map(indexOf).join(', ')}`);
    });
    await Promise.all(checks);
  }

  /** Undefined: an error, or no response within two seconds. */
  send(method: Method, url: string, body = '', at?: SimGateway): Promise<HttpAnswer | undefined> {
    const { migration, queue, up } = this.#fleet;
    const server = at ?? this.#rng.pick(up);
    return new Promise((resolve) => {
      queue.after(2000, () => resolve(undefined));
      server.whenAwake(() => {
        // The gateway's own dispatcher refuses all requests until then.
        if (server.machine?.isComplete !== true) return resolve(undefined);
        migration.process(server)?.request(method, `/v1/kv/${url}`, body, (answer) => {
          if (method === 'GET' && answer.status === 200) this.#noteIndex(server, url, answer);
          resolve(answer.status >= 500 ? undefined : answer);
        });
      });
    });
  }

  #noteIndex({ store, name }: SimGateway, url: string, answer: HttpAnswer): void {
    const shown = this.#shown.get(store) ?? new Map<string, number>();
    this.#shown.set(store, shown);
    if (indexOf(answer) < (shown.get(url) ?? 0))
      this.#problem(`${name}: the index of ${url} fell from ${shown.get(url)} to ${indexOf(answer)}`);
    shown.set(url, indexOf(answer));
  }

  async #watch(url: string): Promise<void> {
    const [answer, taken] = [await this.send('GET', url), this.#taken.get(url)];
    if (answer === undefined) return;
    if (taken === undefined || indexOf(answer) !== indexOf(taken)) this.#taken.set(url, answer);
  }

  async #swap(): Promise<void> {
    if (!this.isBusy) return;
    const read = await this.send('GET', `${counters}?recurse&stale`);
    if (read?.status !== 200) return;
    const { Key, Value, ModifyIndex } = this.#rng.pick(JSON.parse(read.text) as Entry[]);
    await new Promise<void>((resolve) => this.#fleet.queue.after(this.#rng.exponential(200), resolve));
    const swapped = await this.send('PUT', `${Key}?cas=${ModifyIndex}`, `v${++this.#writes}`);
    if (swapped?.text.trim() !== 'true') return;
    this.swaps += 1;
    if (this.#replaced.has(Value))
      this.#problem(`?cas=${ModifyIndex} of ${Key} succeeded over a later write`);
    this.#replaced.add(Value);
  }

  async #write(): Promise<void> {
    if (!this.isBusy) return;
    const key = `${busy}${Math.floor(this.#rng.range(0, 20))}`;
    await this.send(this.#rng.chance(0.2) ? 'DELETE' : 'PUT', key, `v${++this.#writes}`);
  }

  #repeat(meanMs: number, work: () => Promise<void>): void {
    this.#fleet.queue.after(this.#rng.exponential(meanMs), () => {
      if (!this.#fleet.isHealing) void work().then(() => this.#repeat(meanMs, work));
    });
  }

  #problem(text: string): void {
    this.#fleet.observer.problem(text);
  }
}

type Pass = (ms: number) => Promise<void>;

/** Each of them is over when it returns. */
const faults: Readonly<
  Record<string, (fleet: Fleet, victim: SimGateway, rng: Rng, pass: Pass) => Promise<void>>
> = {
  'a restart': async (fleet, victim, rng, pass) => {
    victim.crash('killed');
    await pass(rng.pick([1000, 4000, 12_000]));
    fleet.restart(victim);
  },
  'a lost disk': async (fleet, victim, rng, pass) => {
    fleet.group.beforeWipe();
    victim.crash('killed');
    fleet.wipe(victim, rng);
    await pass(rng.range(500, 3000));
    fleet.restart(victim);
  },
  'a wrong clock': async (_, { clock }, rng, pass) => {
    const byUs = rng.pick([-1, 1]) * 3600e6;
    clock.step(byUs);
    await pass(3000);
    clock.step(-byUs);
  },
};

export function watchIndexes(seed: string, options: RunOptions = {}): Promise<RunResult> {
  const plan = {
    regions: 1,
    skewMs: 0,
    groupSize: 3,
    migratesCatalog: true,
    shadowPercent: 0,
    tombstoneMs: undefined,
  };
  return runSeed(seed, {
    ...options,
    limits: { moves: true, gatewaysMax: 3, faults: [] },
    mutation: { name: 'one region', plan },
    script: async (fleet, pass) => {
      const { migration, gateways, observer } = fleet;
      const rng = new Rng(seed).split('watching');
      const clients = new Clients(fleet, rng.split('clients'));
      const step = async (kind: 'kv' | 'catalog', at: string, phase: Phase): Promise<void> => {
        const order = { kind, prefix: at, phase, reason: 'simulated' };
        const present = (): readonly Phase[] =>
          gateways.map((each) =>
            kind === 'kv' ? migration.phaseOf(each, at) : migration.catalog.phaseOf(each),
          );
        for (let tries = 0; present().some((each) => each !== phase); tries++) {
          if (tries === 60) throw new Error(`no step of ${kind} to ${phase}`);
          if (isOpen(await orderStep(fleet, pass, { ...order, dryRun: true })) && !present().includes(phase))
            await orderStep(fleet, pass, { ...order, skip: [...mostGates, 'all-keys-copied'] });
          await pass(300);
        }
      };
      const check = async (when: string): Promise<void> => {
        clients.isBusy = false;
        await pass(6000);
        const checked = clients.check(when).catch((error: unknown) => observer.problem(String(error)));
        await pass(2100);
        await checked;
        clients.isBusy = true;
      };
      const delegate = { kind: 'zone-delegate', prefix: externalNodes, toNodeId: fleet.group.id } as const;
      fleet.clients.command(must(gateways[0]), delegate, () => {});
      for (let n = 0; n < 4; n++)
        for (const folder of [copied, counters]) migration.source.put(`${folder}${n}`, `${folder}${n}`);
      await pass(1000);
      for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover'] as const)
        await step('kv', '', phase);
      await step('kv', lent, 'cutover');
      await step('catalog', '', 'cutover');
      clients.start();
      clients.isBusy = true;
      await pass(1000);
      await step('catalog', '', 'final');
      await step('kv', '', 'final');
      await step('kv', lent, 'final');
      await pass(1000);
      await check('after finish');
      for (const name of [...Object.keys(faults), rng.pick(Object.keys(faults))]) {
        const victim = rng.pick(gateways);
        fleet.log(`${name} at ${victim.name}`);
        await must(faults[name])(fleet, victim, rng, pass);
        await pass(3000);
        await check(`after ${name} at ${victim.name}`);
        for (let ms = 0; !fleet.group.bearsWipe && ms < 60_000; ms += 500) await pass(500);
      }
      if (clients.swaps < 10) observer.problem(`only ${clients.swaps} ?cas= have succeeded`);
    },
  });
}
