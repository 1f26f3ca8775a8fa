import type { RouteContext } from '../../../compat/routes/context.ts';
import type { Route } from '../../../compat/routes/route.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import type { EvidenceStore } from './evidence-store.ts';
import type { ArrivalsParts } from './versions/arrivals.ts';

export interface ShadowOptions extends Pick<ArrivalsParts, 'lagOf'> {
  /** Whether clients get an old copy of this rule's data. */
  readonly servesOldCopy?: (rule: PhaseRule) => boolean;
  readonly routes: readonly Route[];
  /** What this gateway's routes are called with; undefined while it does not respond yet. */
  readonly routeContext: () => RouteContext | undefined;
  /** Undefined: evidence ends with the process. */
  readonly store: EvidenceStore | undefined;
  /** This gateway's secret for redaction. If omitted: a random one. */
  readonly secret?: Uint8Array | undefined;
  /** Show keys and values in clear. */
  readonly reveal?: boolean;
  /** In place of those of `shadowLimits`. */
  readonly recheckDelaysMs?: readonly number[];
  readonly noisePercent?: number;
  readonly linearizablePercent?: number;
  /** The share of its time that the event loop was at work since the last call, from 0 to 1. */
  readonly load?: () => number;
}
