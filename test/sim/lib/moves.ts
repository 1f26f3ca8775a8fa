import type { MoveStage } from '../../../migration/steps/authority-move.ts';
import type { Phase, MigrationKind } from '../../../src/state/migration/phases.ts';
import { readReplica } from './clients.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';

/** What the coordinator of a move logs when a stage begins. */
export interface StageBegun {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly to: Phase;
  readonly stage: MoveStage;
}

/** Aims faults at the stages of a move of authority, which are too short to be hit by chance, and checks each cutover. */
export class Moves {
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  /** By prefix: Consul's index when the last comparison began. */
  readonly #comparedAt = new Map<string, number>();

  constructor(fleet: Fleet, rng: Rng) {
    this.#fleet = fleet;
    this.#rng = rng;
  }

  begun(coordinator: SimGateway, { prefix, to, stage }: StageBegun): void {
    const { plan, up, migration, network, queue } = this.#fleet;
    const rng = this.#rng;
    if (stage === 'compare') this.#comparedAt.set(prefix, migration.source.index);
    if (stage === 'done' && to === 'cutover') this.#check(coordinator, prefix);
    migration.leaders.begun(prefix);
    if (plan.faults.length === 0) return;
    const victim = rng.pick(up);
    if (stage === 'hold') {
      // Both happen just before the victim hears of the hold.
      const afterMs = Math.max(0, network.delayMs(coordinator.region, victim.region) - 25);
      if (rng.chance(0.2)) queue.after(afterMs, () => this.#stallWrite(victim, prefix));
      else if (to === 'cutover') queue.after(afterMs, () => this.#writeBriefly(victim, prefix));
    }
    if (plan.groupSize > 0 && stage !== 'called-off' && rng.chance(stage === 'step' ? 0.3 : 0.05))
      this.#depose(coordinator);
    if (plan.faults.includes('crash')) {
      if (stage === 'fence' && victim !== coordinator && rng.chance(0.3)) {
        // The victim is back, and gets writes, before the term key has risen.
        migration.links.cut(coordinator, rng.range(500, 1200));
        this.#kill(victim, 0, 1);
        for (let ms = 100; ms < 1200; ms += 100)
          queue.after(ms, () => migration.clients.writeOnce(victim, prefix));
      } else if (rng.chance(0.03)) this.#kill(victim, rng.range(0, 200), rng.range(1, 800));
    }
    if (plan.faults.includes('partition-set') && stage === 'step' && rng.chance(0.3)) {
      if (victim !== coordinator) this.#hideStep(victim, prefix);
      // Reverse replication, which sets the term key again, begins late.
      if (rng.chance(0.5)) migration.links.cut(coordinator, 4000);
    }
  }

  /** A brief key that was deleted at Consul before the comparison must not be here. */
  #check(coordinator: SimGateway, prefix: string): void {
    const { migration, observer, excuses } = this.#fleet;
    if (excuses.covers(prefix)) return;
    for (const key of migration.source.unchangedSince(`${prefix}brief/`, this.#comparedAt.get(prefix) ?? 0)) {
      const [here, there] = [readReplica(coordinator, key).value, migration.source.get(key)];
      if (here !== there) observer.problem(`a cutover left ${key} as ${here}; the source had ${there}`);
    }
  }

  /**
   * Writes a new key through a gateway, and deletes it past that at once, so the copier may never see it at Consul. The
   * gateway's log entry comes late.
   */
  #writeBriefly(gateway: SimGateway, prefix: string): void {
    const { queue, migration, network } = this.#fleet;
    const key = `${prefix}brief/${migration.clients.value()}`;
    network.withoutPackets.add(gateway);
    queue.after(this.#rng.range(0, 500), () => network.withoutPackets.delete(gateway));
    migration
      .process(gateway)
      ?.request('PUT', `/v1/kv/${key}`, 'brief', () => migration.source.put(key, null));
  }

  /** Lets a write be on its way to Consul for a part of the hold. */
  #stallWrite(gateway: SimGateway, prefix: string): void {
    const { migration } = this.#fleet;
    migration.links.cut(gateway, this.#rng.range(0, 500));
    migration.clients.writeOnce(gateway, prefix);
  }

  /** Causes a failover, often while the step is in the open batch. */
  #depose(leader: SimGateway): void {
    const { migration, queue } = this.#fleet;
    const [afterMs, awayMs] = [this.#rng.exponential(2), this.#rng.range(1000, 3000)];
    migration.count('failover in a move');
    if (this.#rng.chance(0.5)) this.#kill(leader, afterMs, awayMs);
    else queue.after(afterMs, () => (leader.pausedUntilMs = queue.nowMs + awayMs));
  }

  #kill(victim: SimGateway, afterMs: number, awayMs: number): void {
    const fleet = this.#fleet;
    fleet.queue.after(afterMs, () => {
      if (fleet.isHealing) return;
      fleet.migration.count('killed in a move');
      victim.crash('killed in a move');
      fleet.queue.after(awayMs, () => fleet.restart(victim));
    });
  }

  /** Cuts a gateway off before it hears of the step. Its operator may panic. */
  #hideStep(victim: SimGateway, prefix: string): void {
    const { network, queue, migration } = this.#fleet;
    migration.count('step missed');
    migration.leaveOut(victim.name, prefix);
    queue.after(
      this.#rng.range(3000, 6000),
      network.cut((a, b) => (a === victim) !== (b === victim)),
    );
    if (this.#rng.chance(0.5)) return;
    queue.after(1000, () =>
      migration.process(victim)?.order('panic', { prefix, reason: 'cut off' }, () => {}),
    );
  }
}
