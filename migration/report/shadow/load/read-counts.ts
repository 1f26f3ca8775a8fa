import type { PhaseRule } from '../../../../src/state/migration/phases.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import type { CellKey, GuaranteeName } from '../../evidence/snapshot.ts';

/** Reads under one rule since the last `flush`. */
interface RuleCounts {
  reads: number;
  /** Reads that were not looked at because the gateway was busy. */
  busy: number;
  readonly endpoints: Map<string, EndpointCounts>;
}

/** Reads of one endpoint under one rule since the last `flush`. */
export interface EndpointCounts {
  readonly at: CellKey;
  dropped: number;
  /** Checks of guarantees that were not violated. */
  readonly passed: Record<GuaranteeName, number>;
  readonly tookMs: { readonly source: number[]; readonly here: number[] };
}

const noChecks = { readYourWrites: 0, monotonicReads: 0, indexRegressions: 0 };
const guarantees = Object.keys(noChecks) as GuaranteeName[];

/** Collects what every read adds to the evidence, which is then looked up a few times a second, not with every read. */
export class ReadCounts {
  readonly #rules = new Map<PhaseRule, RuleCounts>();

  ofRule(rule: PhaseRule): RuleCounts {
    let counts = this.#rules.get(rule);
    if (counts === undefined) {
      counts = { reads: 0, busy: 0, endpoints: new Map() };
      this.#rules.set(rule, counts);
    }
    return counts;
  }

  ofEndpoint(rule: PhaseRule, endpoint: string): EndpointCounts {
    const { endpoints } = this.ofRule(rule);
    let counts = endpoints.get(endpoint);
    if (counts === undefined) {
      const { of, prefix, phase } = rule;
      const at = { of, prefix, phase, endpoint };
      counts = { at, dropped: 0, passed: { ...noChecks }, tookMs: { source: [], here: [] } };
      endpoints.set(endpoint, counts);
    }
    return counts;
  }

  flush(evidence: Evidence, nowMs: number): void {
    for (const [{ of, prefix, phase }, { reads, busy, endpoints }] of this.#rules) {
      const scope = { of, prefix, phase };
      if (reads > 0) evidence.read(scope, reads);
      if (busy > 0) evidence.busy(scope, busy);
      for (const { at, dropped, passed, tookMs } of endpoints.values()) {
        if (dropped > 0) evidence.dropped(at, nowMs, dropped);
        for (const which of guarantees) {
          if (passed[which] > 0) evidence.guarantee(at, which, false, nowMs, passed[which]);
        }
        for (const ms of tookMs.source) evidence.latency(at, 'source', ms);
        for (const ms of tookMs.here) evidence.latency(at, 'here', ms);
      }
    }
    // A change of phases makes new rule objects: counts of the old ones would stay for ever.
    this.#rules.clear();
  }
}
