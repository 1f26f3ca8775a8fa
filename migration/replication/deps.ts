import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { Zones } from '../../src/state/zones/zones.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { EvidenceSink, Phases } from '../ports/parts.ts';
import type { ReplicationLimits } from './limits.ts';
import type { ReplicationReader } from './reader/replication-reader.ts';
import type { CatalogSource } from './rules/catalog-decision.ts';
import type { ForkEvidence } from './rules/leaf-decision.ts';
import type { Throttles } from './throttles.ts';
import type { ReadSlots } from './read-slots.ts';

/** Consul as the fleet agreed on it. */
export interface SourceFacts extends CatalogSource {
  readonly id: string;
}

/** What the replications of all rules share while this gateway is the copier. */
export interface ReplicationDeps {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly reader: ReplicationReader;
  /** Its requests get the budget first, because writes may be paused. */
  readonly stepReader: ReplicationReader;
  readonly requestsPerSecondMax: number;
  readonly limits: ReplicationLimits;
  readonly evidence: EvidenceSink;
  readonly throttles: Throttles;
  /** Aborted when this gateway is no longer the copier. */
  readonly signal: AbortSignal;
  readonly source: () => SourceFacts;
  readonly timeline: () => number;
  readonly zones: () => Zones;
  /** To be called when Consul contradicts what it said in `timeline`. Resolves when the next timeline is agreed on. */
  readonly fork: (timeline: number, evidence: readonly ForkEvidence[]) => Promise<void>;
  /** Resolves when replication may go on. Undefined: it may now. */
  readonly paused: () => Promise<void> | undefined;
  /** To be called when Consul does not respond. Replication pauses until Consul is known to be the same cluster. */
  readonly recheckSource: () => void;
  /** Rejects unless the agreed cluster responds to requests that are sent after this call. */
  readonly confirmSource: () => Promise<void>;
  readonly readSlots: ReadSlots;
  /** To be called with the longest time that a change can have taken from Consul to this replica. */
  readonly noteLag: (ms: number) => void;
  /** Whether a dual write of the key is under way here, or waits for a repair. */
  readonly isOpen: (key: string) => boolean;
  /** Whether a write below the prefix has bypassed the gateways lately. */
  readonly isBypassed: (prefix: string) => boolean;
  /** To be called before records of keys are stored. */
  readonly applying: (records: readonly MirrorRecord[]) => void;
}
