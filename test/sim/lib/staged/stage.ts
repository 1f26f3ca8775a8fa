import type { Command, CommandOutcome } from '../../../../src/state/command.ts';
import type { Fleet } from '../fleet.ts';
import type { SimGateway } from '../gateway.ts';
import type { Rng } from '../rng.ts';
import type { HttpAnswer } from '../sim-http.ts';

/** After this time without a response, a client goes on. */
const patienceMs = 10_000;
const lookEveryMs = 50;

/** What a staged fault works with. Such a fault takes several steps, which chance would seldom put in order, and has its own check. */
export class Stage {
  readonly fleet: Fleet;
  readonly rng: Rng;
  /** Counts something that has happened, for the line about the seed. */
  readonly count: (what: string) => void;
  /** Set once clients and random faults have ended. The fleet is healed when all staged faults have returned. */
  isEnding = false;

  constructor(fleet: Fleet, rng: Rng, count: (what: string) => void) {
    [this.fleet, this.rng, this.count] = [fleet, rng, count];
  }

  async sleep(ms: number): Promise<void> {
    await this.response(() => {}, ms);
  }

  /** Resolves to what `begin` passes to `done`, or to undefined after `ms`. */
  response<T>(begin: (done: (value: T) => void) => void, ms = patienceMs): Promise<T | undefined> {
    const { queue, migration } = this.fleet;
    return new Promise((resolve) => {
      const done = (value?: T): void => {
        migration.time.stir();
        resolve(value);
      };
      queue.after(ms, done);
      begin(done);
    });
  }

  command(gateway: SimGateway, command: Command, ms = patienceMs): Promise<CommandOutcome | undefined> {
    return this.response((done) => this.fleet.clients.command(gateway, command, done), ms);
  }

  /** A client's request to any gateway of a migration. */
  put(path: string, body: object, headers: Record<string, string> = {}): Promise<HttpAnswer | undefined> {
    const process = this.fleet.migration.process(this.rng.pick(this.fleet.gateways));
    return this.response((done) => process?.request('PUT', path, JSON.stringify(body), done, headers));
  }

  /** Resolves to false if the condition does not hold within `ms`. */
  async until(holds: () => boolean, ms: number): Promise<boolean> {
    const dueMs = this.fleet.nowMs + ms;
    while (!holds() && this.fleet.nowMs < dueMs) await this.sleep(lookEveryMs);
    return holds();
  }

  /** Calls `look` regularly until the fleet is healed. */
  watch(look: () => void): void {
    look();
    this.fleet.queue.after(lookEveryMs, () => this.fleet.isHealing || this.watch(look));
  }

  /** Returns a function that tells whether the condition has held ever since. */
  always(holds: () => boolean): () => boolean {
    let hasHeld = true;
    this.watch(() => (hasHeld &&= holds()));
    return () => (hasHeld &&= holds());
  }

  /** Whether no fault delays a gateway or a message by more than a moment, apart from so many cuts. */
  isCalm(cuts = 0): boolean {
    const { network, gateways, nowMs } = this.fleet;
    const { loss, slowness, mbit, jitterMs } = network.faults;
    return (
      network.cutCount <= cuts &&
      loss <= 0.02 &&
      slowness === 1 &&
      mbit === Infinity &&
      jitterMs <= 20 &&
      gateways.every(({ pausedUntilMs }) => pausedUntilMs <= nowMs)
    );
  }

  /** The gateways that serve an owner: itself, or the servers of the group. */
  serversOf(ownerId: string): readonly SimGateway[] {
    const { gateways, group } = this.fleet;
    return gateways.filter((each) => (ownerId === group.id ? group.isServer(each) : each.nodeId === ownerId));
  }

  problem(text: string): void {
    this.fleet.observer.problem(text);
  }
}

export type StagedFault = (stage: Stage) => Promise<void>;
