import { SessionRenewals } from '../../../compat/fleet/session-renewals.ts';
import { sessionTtlMs } from '../../../compat/routes/session/decode.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { MachineOptions } from '../../../src/node/machine-port.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { planOf } from './plan.ts';
import { Rng } from './rng.ts';
import { afterPromises } from './run-seed.ts';

/** A simulated fleet without clients or faults, for tests that script every step. Gateway `i` is in region `i % regions`. */
export class QuietFleet {
  readonly fleet: Fleet;

  constructor(seed: string, regions: number, options: Partial<MachineOptions> = {}) {
    const rng = new Rng(seed);
    const drawn = planOf(seed, rng.split('plan'), { faults: ['restore-backup'] });
    this.fleet = new Fleet({
      rng,
      plan: { ...drawn, regions, clientsPerGateway: 0, skewMs: 0, flushMs: 0.5 },
      mutation: { name: 'with TTLs', options: (given) => ({ ...given, ttlMsOf: sessionTtlMs, ...options }) },
    });
  }

  /** Starts so many gateways, and lets them meet. */
  static async start(
    count: number,
    regions: number,
    seed = '1',
    options?: Partial<MachineOptions>,
  ): Promise<QuietFleet> {
    const quiet = new QuietFleet(seed, regions, options);
    for (let i = 0; i < count; i++) quiet.fleet.addGateway();
    await quiet.pass(4000);
    // Gossip can miss a member, which the next comparison brings.
    await quiet.until(
      () => quiet.fleet.up.every(({ process }) => process.machine.swim.liveCount() === count),
      15_000,
    );
    return quiet;
  }

  at(index: number): SimGateway {
    return must(this.fleet.gateways[index]);
  }

  pass(ms: number): Promise<void> {
    return this.fleet.queue.runUntilSettled(this.fleet.nowMs + ms, afterPromises);
  }

  /** Lets time pass in steps of a millisecond until the condition holds. Returns how long that took. */
  async until(holds: () => boolean, msMax = 120_000): Promise<number> {
    for (let ms = 0; ms < msMax; ms++) {
      if (holds()) return ms;
      await this.pass(1);
    }
    throw new Error(`not within ${msMax} ms: ${holds.toString()}`);
  }

  /** Lets time pass until the promise has settled. */
  async result<T>(promise: T | Promise<T>): Promise<T> {
    let isSettled = false;
    const settle = (): void => void (isSettled = true);
    Promise.resolve(promise).then(settle, settle);
    await this.until(() => isSettled);
    return promise;
  }

  send(gateway: SimGateway, command: Command): Promise<CommandOutcome> {
    return new Promise((resolve) => gateway.process.loop.propose(command, resolve));
  }

  do(gateway: SimGateway, command: Command): Promise<CommandOutcome> {
    return this.result(this.send(gateway, command));
  }

  /** Cuts both directions between a gateway and some others. Returns a function that repairs it. */
  cut(gateway: SimGateway, ...others: readonly SimGateway[]): () => void {
    const isCut = (a: unknown, b: unknown): boolean => a === gateway && others.includes(b as SimGateway);
    return this.fleet.network.cut((a, b) => isCut(a, b) || isCut(b, a));
  }

  /** The real renewals of a gateway's process. */
  renewals(gateway: SimGateway): SessionRenewals {
    const { process, store } = gateway;
    return new SessionRenewals(process, store);
  }
}
