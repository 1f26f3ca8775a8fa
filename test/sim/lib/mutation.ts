import type { GatewayMachine } from '../../../src/node/gateway-machine.ts';
import type { MachineOptions } from '../../../src/node/machine-port.ts';
import type { SimGateway } from './gateway.ts';
import type { Store } from '../../../src/state/store.ts';
import type { FaultKind, Plan } from './plan.ts';

/** A planted defect, which the simulator's checks must notice. */
export interface Mutation {
  readonly name: string;
  /** Replaces the store that the machine sees. */
  readonly store?: (store: Store) => Store;
  /** Changes a machine before it starts. */
  readonly machine?: (machine: GatewayMachine, gateway: SimGateway) => void;
  readonly options?: (options: MachineOptions) => MachineOptions;
  /** Changes code that all gateways share, for a whole run; answers a function that restores it. */
  readonly install?: () => () => void;
  /** The faults to simulate, where the defect does harm only with them. */
  readonly faults?: readonly FaultKind[];
  /** Parts of the plan with which it does more harm. */
  readonly plan?: Partial<Plan>;
}

export const noMutation: Mutation = { name: 'none' };
