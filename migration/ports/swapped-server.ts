/**
 * How far a server of Consul is swapped.
 *
 * - `joined`: the gateway runs beside Consul, which has the client ports;
 * - `to-gateway`, `to-consul`: a command has asked for the ports to move, and Consul is about to be restarted;
 * - `swapped`: the gateway has the ports, and Consul listens on loopback;
 * - `final`: the gateway no longer follows Consul's agent;
 * - `consul-off`: nothing is sent to Consul's port any more, where any local user could listen by now.
 */
export const swapStates = ['joined', 'to-gateway', 'to-consul', 'swapped', 'final', 'consul-off'] as const;
export type SwapState = (typeof swapStates)[number];

export function followsConsul(state: SwapState): boolean {
  return state !== 'final' && state !== 'consul-off';
}

export interface ServerMachine {
  readonly hostname: string;
  readonly address: string;
  /** Set if a container's supervisor swaps the server, and ends its Consul. */
  readonly container?: 'kubernetes' | 'other';
}

/** A gateway on the machine of a Consul server, as the migration sees it. */
export interface SwappedServer {
  readonly state: SwapState;
  readonly machine: ServerMachine;
  /** The IDs of what the gateway's agent runs. */
  registered(): Readonly<Record<'services' | 'checks', readonly string[]>>;
  /** Runs a change of both agents. Consul's files are not copied meanwhile. */
  changing<T>(change: () => Promise<T>): Promise<T>;
  advance(state: 'final' | 'consul-off'): void;
  /** Records whether the gateways own keys or the catalog. */
  recordOwnership(isSo: boolean): void;
  /** Records whether all datacenters are done with Consul. */
  recordUnneeded(isSo: boolean): void;
}
