import type { FleetOptions, ReferenceFleet } from '../../test/support/reference/fleet.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import type { Clients } from './clients/clients.ts';
import type { Network } from './network.ts';

/** What a drill acts on. */
export interface Scene {
  readonly fleet: ReferenceFleet;
  /** `web-1` to `web-3` are in `eu`, and begin at one server each. `web-4` is in `us`. */
  readonly hosts: readonly Machine[];
  readonly network: Network;
  readonly clients: Clients;
  /** The leader of `eu`, when the drill begins. */
  readonly leader: Machine;
  readonly standby: Machine;
  /** Says that the fault is on these machines, so that failures of their own clients do not count. */
  harm(this: void, ...machines: readonly Machine[]): void;
}

export interface Drill {
  readonly name: string;
  /** Whether the fault is on one machine. Then the goals for pauses and health apply. */
  readonly isOfOneMachine: boolean;
  /** The locks that clients on healthy machines may lose, by their keys. Any other lost lock fails the drill. */
  readonly mayLoseLocks?: { readonly keys: RegExp; readonly because: string };
  /** What must be on the PATH. Otherwise the drill is named as skipped. */
  readonly programs?: readonly string[];
  readonly hasNoConsulRow?: boolean;
  /** The phase of a migration in which the drill begins. Without it there is no migration. */
  readonly phase?: 'dual' | 'shadow' | 'local-reads';
  /** Whether that migration's hosts are swapped with -keep-node. */
  readonly keepsNodes?: boolean;
  readonly fleet?: FleetOptions;
  /** What must be in place before the measurement begins. */
  setUp?(scene: Scene): Promise<void>;
  /** Injects the fault, and removes it. Agents that are not running afterwards are started again. */
  run(scene: Scene): Promise<void>;
}

/** What one drill did to the clients of one system. Times are in milliseconds, and absent where nothing was measured. */
export interface Outcome {
  readonly pauseMs: Readonly<Partial<Record<'server' | 'host' | 'balancer', number | undefined>>>;
  /** By the text of the failure. */
  readonly failures: Readonly<Record<string, number>>;
  readonly wrong: readonly string[];
  readonly lostLocks: readonly string[];
  /** The longest time for which a lock had two holders. */
  readonly overlapMs: number;
  readonly doubledLocks: readonly string[];
  readonly wronglyCritical: readonly string[];
  readonly deadPassingMs?: number | undefined;
  readonly needsPerson: boolean;
}

/** Writes a line to `drill.log`, with the time, so that it can be compared with the machines' logs. */
export function log(line: string): void {
  console.log(`${new Date().toISOString()} ${line}`);
}

/** How long most faults last: longer than a session's TTL. */
export const faultMs = 20_000;

/** What a stall of all servers for 12 s may cost, with Consul too. */
export const lostInStall: NonNullable<Drill['mayLoseLocks']> = {
  keys: /no renewal for a TTL$/,
  because:
    'these holders step down by themselves after 15 s, which the stall, their own pause and the servers catching up can use up. They must keep their sessions',
};
