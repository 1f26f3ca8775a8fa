import type { Fleet } from '../fleet.ts';
import type { StagedKind } from '../plan.ts';
import type { Rng } from '../rng.ts';
import { doubleRelays } from './double-relays.ts';
import { lateServers } from './late-servers.ts';
import { leavingClients } from './leaving-clients.ts';
import { lostNodeId } from './lost-node-id.ts';
import { returningOwner, splitTransaction } from './lost-owner.ts';
import { manyLocks } from './many-locks.ts';
import { muteServer } from './mute-server.ts';
import { Stage, type StagedFault } from './stage.ts';

/** Each with the part of the run's active time within which it begins. */
const faults: Readonly<Record<StagedKind, readonly [StagedFault, number]>> = {
  'late-servers': [lateServers, 0.1],
  'returning-owner': [returningOwner, 0.6],
  'split-transaction': [splitTransaction, 0.6],
  'leaving-clients': [leavingClients, 0.8],
  'mute-server': [muteServer, 0.8],
  'many-locks': [manyLocks, 0.1],
  'double-relays': [doubleRelays, 0.1],
  'lost-node-id': [lostNodeId, 0.3],
};

/** Causes each staged fault of the plan once, at a random time and beside all other faults. */
export class StagedFaults {
  readonly counts = new Map<string, number>();
  readonly #running = new Set<Stage>();
  readonly #fleet: Fleet;
  readonly #rng: Rng;

  constructor(fleet: Fleet, rng: Rng) {
    this.#fleet = fleet;
    this.#rng = rng;
  }

  get isOver(): boolean {
    return this.#running.size === 0;
  }

  begin(): void {
    const fleet = this.#fleet;
    for (const kind of fleet.plan.staged) {
      const [fault, share] = faults[kind];
      const stage = new Stage(fleet, this.#rng.split(kind), (what) =>
        this.counts.set(what, (this.counts.get(what) ?? 0) + 1),
      );
      this.#running.add(stage);
      void stage
        .sleep(stage.rng.range(0, share * fleet.plan.activeMs))
        .then(() => fleet.log(`fault ${kind}`))
        .then(() => fault(stage))
        .catch((error: Error) => stage.problem(`${kind} threw ${error.stack}`))
        .finally(() => this.#running.delete(stage));
    }
  }

  stop(): void {
    for (const stage of this.#running) stage.isEnding = true;
  }
}
