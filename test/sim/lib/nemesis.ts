import { noteLostRows } from '../../../src/node/startup/damage.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { runLargeSession } from './large-session.ts';
import type { Host } from './network.ts';
import type { FaultKind } from './plan.ts';
import type { Rng } from './rng.ts';

/** Causes random faults of the kinds that the plan names. Each fault ends by itself after a while. */
export class Nemesis {
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  readonly #counts = new Map<FaultKind, number>();
  #running = true;
  #hasWrongClock = false;

  constructor(fleet: Fleet, rng: Rng) {
    this.#fleet = fleet;
    this.#rng = rng;
  }

  get counts(): ReadonlyMap<FaultKind, number> {
    return this.#counts;
  }

  begin(): void {
    const { plan, queue } = this.#fleet;
    if (plan.faults.length === 0) return;
    queue.after(this.#rng.exponential(plan.faultEveryMs), () => {
      if (!this.#running) return;
      const kind = this.#rng.pick(plan.faults);
      const what = this.#strike(kind);
      if (what !== undefined) {
        this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1);
        this.#fleet.log(`fault ${kind}: ${what}`);
      }
      this.begin();
    });
  }

  /** Causes no further faults. `Fleet.heal` ends those that last. */
  stop(): void {
    this.#running = false;
  }

  /** Causes one fault; answers a text for the trace, or undefined when it was not possible. */
  #strike(kind: FaultKind): string | undefined {
    const rng = this.#rng;
    const fleet = this.#fleet;
    const up = fleet.gateways.filter((gateway) => gateway.isUp);
    if (up.length === 0) return undefined;
    const { group } = fleet;
    const victim = (group.isOn && rng.chance(0.5) && group.leader) || rng.pick(up);
    // At times the fault lasts until membership takes the gateways for failed.
    const lastMs = rng.chance(0.2) ? rng.range(8000, 20_000) : rng.exponential(3000);
    switch (kind) {
      case 'partition-set': {
        const set = new Set<Host>(fleet.gateways.filter(() => rng.chance(0.5)));
        return this.#cut((a, b) => set.has(a) !== set.has(b), lastMs, `${set.size} apart`);
      }
      case 'partition-region': {
        const { region } = victim;
        const apart = (a: Host, b: Host): boolean => (a.region === region) !== (b.region === region);
        return this.#cut(apart, lastMs, `region ${region}`);
      }
      case 'partition-one-way': {
        const other = rng.pick(fleet.gateways);
        return this.#cut((a, b) => a === victim && b === other, lastMs, `${victim.name} to ${other.name}`);
      }
      case 'slow-links':
        return this.#degrade({ slowness: rng.pick([2, 5, 20]), jitterMs: rng.pick([1, 20, 100]) }, lastMs);
      case 'narrow-links':
        return this.#degrade({ mbit: rng.pick([1, 4, 50]) }, 3 * lastMs);
      case 'loss-burst':
        return this.#degrade({ loss: rng.pick([0.1, 0.3, 0.6]) }, lastMs);
      case 'slow-disk': {
        const flushMs = rng.pick([30, 100, 400, 1200, 5000]);
        fleet.slowDown(victim, flushMs, lastMs);
        return `${victim.name}, ${flushMs} ms a flush for ${lastMs.toFixed(0)} ms`;
      }
      case 'slow-disks': {
        const flushMs = rng.pick([100, 400, 1200]);
        for (const server of up) if (group.isServer(server)) fleet.slowDown(server, flushMs, lastMs);
        return `all servers, ${flushMs} ms a flush for ${lastMs.toFixed(0)} ms`;
      }
      case 'hung-disk':
        // One at a time, so that the others must make progress.
        if (up.some((gateway) => fleet.hasSlowDisk(gateway))) return undefined;
        fleet.slowDown(victim, Infinity, 2 * lastMs);
        return `${victim.name} for ${(2 * lastMs).toFixed(0)} ms`;
      case 'large-session':
        if (this.#counts.has(kind) || fleet.migration.isOn) return undefined;
        runLargeSession(fleet, victim);
        return `through ${victim.name}`;
      case 'power-cut':
        return up
          .flatMap((each) => (group.isServer(each) ? this.#crash(each, rng.exponential(1000)) : []))
          .join(', ');
      case 'damage':
        return this.#damage(victim, lastMs / 4);
      case 'wrong-clock':
        return this.#setClockWrong(victim, lastMs);
      case 'crash':
        return this.#crash(victim, lastMs);
      case 'crash-before-commit':
      case 'crash-after-commit':
        fleet.doom(victim, kind === 'crash-before-commit' ? 'dies-before-commit' : 'dies-after-commit');
        fleet.queue.after(lastMs, () => fleet.restart(victim));
        return victim.name;
      case 'pause':
        victim.pausedUntilMs = fleet.queue.nowMs + lastMs;
        return `${victim.name} for ${lastMs.toFixed(0)} ms`;
      case 'clock-step': {
        const byMs = rng.pick([-1, 1]) * rng.pick([5, 200, 10_000]);
        victim.clock.step(byMs * 1000);
        return `${victim.name} by ${byMs} ms`;
      }
      case 'move':
        victim.crash('to be moved');
        fleet.move(victim);
        fleet.queue.after(rng.exponential(1000), () => fleet.restart(victim));
        return victim.name;
      case 'restore-backup':
        // As in Raft, a server that is restored unnoticed can lose writes.
        if (group.isServer(victim)) return undefined;
        return this.#restore(victim, lastMs);
      case 'leave':
        if (group.isServer(victim) && group.mayLackMajority) return undefined;
        if (up.length < 3 || !fleet.leave(victim)) return undefined;
        group.leaving(victim);
        fleet.queue.after(2000 + lastMs, () => fleet.restart(victim));
        return victim.name;
      case 'join':
        return fleet.gateways.length >= 12 ? undefined : fleet.addGateway().name;
      case 'handoff':
        return this.#handOffZones(rng.between(1, 8));
      case 'takeover':
        return fleet.takeover(victim, rng);
      case 'isolate': {
        const way = rng.pick(['from', 'to', 'from and to']);
        const rule = (a: Host, b: Host): boolean =>
          (a === victim && way !== 'to') || (b === victim && way !== 'from');
        return this.#cut(rule, lastMs, `all ${way} ${victim.name}`);
      }
      case 'planned-stop':
        fleet.withdraw(victim, false, () => this.#crash(victim, fleet.isHealing ? 1 : lastMs));
        return victim.name;
      case 'wipe':
        if (!group.isServer(victim) || !(group.bearsWipe || group.isTwoOfThree)) return undefined;
        group.beforeWipe();
        this.#crash(victim, lastMs / 4);
        fleet.wipe(victim, rng);
        return victim.name;
    }
  }

  /** A key of the group fails its checksum, and is removed at the next start. One disk at a time, so that a peer has the key. */
  #damage(victim: SimGateway, lastMs: number): string | undefined {
    const fleet = this.#fleet;
    if (fleet.gateways.some(({ store }) => store.getMeta('complete') === '0')) return undefined;
    const row = victim.store.get(Kind.kv, 'reg/0');
    if (row === undefined || fleet.writerOf(victim, row)?.nodeId !== fleet.group.id) return undefined;
    // After servers have left, the group may be one server with the only copy.
    const hasCopy = (peer: SimGateway): boolean =>
      peer !== victim && peer.store.get(row.kind, row.key)?.stamp === row.stamp;
    if (!fleet.group.bearsWipe && !fleet.gateways.some(hasCopy)) return undefined;
    const what = this.#crash(victim, lastMs);
    const { store } = victim;
    store.transact(() => {
      noteLostRows(store, [store.get(row.kind, row.key) ?? row], '');
      store.remove(row.kind, row.key);
    });
    return what;
  }

  /** One clock at a time, so that the majority is right. */
  #setClockWrong({ clock, name }: SimGateway, lastMs: number): string | undefined {
    if (this.#hasWrongClock) return undefined;
    const byMs = this.#rng.pick([-1, 1]) * this.#rng.pick([600_000, 2 * 86_400_000, 365 * 86_400_000]);
    this.#hasWrongClock = true;
    clock.step(byMs * 1000);
    this.#fleet.queue.after(lastMs, () => clock.step(-byMs * 1000));
    // Others go by the last reading that they have heard.
    this.#fleet.queue.after(lastMs + 5000, () => (this.#hasWrongClock = false));
    return `${name} by ${byMs} ms for ${lastMs.toFixed(0)} ms`;
  }

  /** Delegates several zones in quick succession, so that forwarded writes reach former owners. */
  #handOffZones(times: number): string | undefined {
    if (times > 1) {
      this.#fleet.queue.after(
        this.#rng.exponential(250),
        () => this.#running && this.#handOffZones(times - 1),
      );
    }
    return this.#fleet.handoff(this.#rng);
  }

  #cut(rule: (a: Host, b: Host) => boolean, lastMs: number, what: string): string {
    const heal = this.#fleet.network.cut(rule);
    this.#fleet.queue.after(lastMs, heal);
    return `${what} for ${lastMs.toFixed(0)} ms`;
  }

  #degrade(faults: Partial<Fleet['network']['faults']>, lastMs: number): string {
    const { network, queue } = this.#fleet;
    const before = { ...network.faults };
    Object.assign(network.faults, faults);
    queue.after(lastMs, () => {
      // What was before may be another fault.
      if (this.#fleet.isHealing) return;
      for (const name of Object.keys(faults) as (keyof typeof before)[]) network.faults[name] = before[name];
    });
    return `${JSON.stringify(faults)} for ${lastMs.toFixed(0)} ms`;
  }

  #crash(victim: SimGateway, lastMs: number): string {
    victim.crash('killed');
    this.#fleet.queue.after(lastMs, () => this.#fleet.restart(victim));
    return `${victim.name} for ${lastMs.toFixed(0)} ms`;
  }

  #restore(victim: SimGateway, lastMs: number): string {
    victim.crash('to be restored from a backup');
    const age = this.#fleet.restoreBackup(victim, this.#rng);
    this.#fleet.queue.after(lastMs / 4, () => this.#fleet.restart(victim));
    return `${victim.name}, ${age}`;
  }
}
