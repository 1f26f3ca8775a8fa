// Following Consul's changes, by one mechanism for keys and for the catalog.
//
// Promise: replication costs what has changed, and knows how far it may be behind.
//
// Mechanism: Consul has no list of changes. So its data is divided into *parts* (part.ts), each with a cheap probe. A part that
// has a *watch* blocks on its probe. The others are polled round-robin, and only after the index of their table has moved. The
// transport only sets the number of watches.
//
// Rules:
// W1. A look proves that the copy of its part has every change from before the look was sent.
// W2. A table index that has not moved since a look extends that proof to the time when the index was asked for.
// W3. A silent watch counts as current while Consul answers other requests. That is an assumption and no proof: a cutover relies
//     only on W1 and W2 (`PartSet.pass`). It is checked for each table when a watch wakes (watch-delay.ts).
// W4. Every part is compared whole now and then, at a low rate, since a change can leave all indexes as they were.
// W5. A part that the gateways' own writes keep waking is read about once a second, since those writes are stored already. It ages
//     meanwhile, and a pass does not wait. A leaf rests before its reading, which lets the write's own relay arrive first:
//
//         0 ms      its watch wakes, for the second time within three seconds
//         75 ms     no gateway has stored a key of the leaf: it was a direct write, and the leaf is read now
//         925 ms    otherwise the leaf is read now, with all writes since
// W6. While the gateway's core is busy, a leaf rests twice as long, and for direct writes too, since clients wait for that core. The
//     catalog does not, because its copy serves default reads.

import { Task } from '../../../src/kernel/task.ts';
import type { ReplicationDeps } from '../deps.ts';
import { PartLoop, type Inherited, type Shared } from './part-loop.ts';
import type { Part, TableName } from './part.ts';
import { Table } from './table.ts';
import { Watches } from './watches.ts';

/** What a request counts for in the pace of rule W4, beside its response. */
const requestBytes = 2000;
/** Assigning the watches goes through all parts. So the more parts there are, the less often it is done. */
const assignMsPerPart = 2;

/** Follows the parts of all rules, which share the watches and the table indexes. */
export class PartFollower {
  readonly tables: Readonly<Record<TableName, Table>>;
  readonly watches: Watches;
  readonly #deps: ReplicationDeps;
  readonly #loops = new Set<PartLoop>();

  constructor(deps: ReplicationDeps, readIndex: (table: TableName) => Promise<number>) {
    this.#deps = deps;
    this.watches = new Watches(deps);
    const table = (name: TableName): Table => new Table(deps, () => readIndex(name));
    this.tables = { keys: table('keys'), instances: table('instances'), checks: table('checks') };
  }

  get size(): number {
    return this.#loops.size;
  }

  add(part: Part, inherited: Inherited, rule: Pick<Shared, 'ruleSlots' | 'ruleAwake'>): PartLoop {
    const table = this.tables[part.table];
    const loop = new PartLoop(this.#deps, { table, watches: this.watches, ...rule }, part, inherited);
    this.#loops.add(loop);
    if (table.members.add(loop).size === 1) table.task.wake();
    return loop;
  }

  remove(loop: PartLoop): void {
    loop.stop();
    this.#loops.delete(loop);
    this.tables[loop.part.table].members.delete(loop);
  }

  /** Resolves when this gateway is no longer the copier. */
  async run(): Promise<void> {
    const { gateway, limits, signal } = this.#deps;
    const assign = (): Promise<number> => {
      this.watches.assign(this.#loops);
      return Promise.resolve(Math.max(2 * limits.tickMs, assignMsPerPart * this.size));
    };
    const tasks = [
      ...Object.values(this.tables).map(({ task }) => task),
      new Task(gateway.clock, { round: assign, retryMs: limits.tickMs }),
      new Task(gateway.clock, { round: () => this.#scrub(), retryMs: limits.waitMs }),
    ];
    await Promise.all(tasks.map((task) => task.runUntil(signal)));
  }

  /** Rule W4. A small Consul is compared about twice a minute, and one with 300 MB in four hours. */
  async #scrub(): Promise<number> {
    const { gateway, limits, signal } = this.#deps;
    await gateway.clock.sleep(limits.waitMs, signal);
    for (const loop of [...this.#loops]) {
      if (!this.#loops.has(loop)) continue;
      await gateway.clock.sleep(
        (1000 * (loop.part.bytes + requestBytes)) / limits.scrubBytesPerSecond,
        signal,
      );
      if (signal.aborted) break;
      loop.part.forget();
      loop.distrust();
    }
    return 0;
  }
}
