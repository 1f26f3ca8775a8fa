import { isSameRule, type RuleRef } from '../../report/evidence/window.ts';
import { recentMs } from '../../report/traffic.ts';

interface Sample {
  /** Wall clock. */
  readonly atMs: number;
  readonly lagMs: number;
  readonly lagCause?: string | undefined;
}

export interface Lag {
  /** The 99th percentile. */
  readonly p99Ms: number;
  /** When the lag last exceeded the limit of the gate `tail-lag`. Undefined: it did not. */
  readonly lastLateMs: number | undefined;
  /** The most frequent cause among the samples above that limit. */
  readonly cause: string | undefined;
}

/** How far the replication of each rule was behind Consul in the last ten minutes. */
export class LagSamples {
  readonly #rules: { readonly rule: RuleRef; readonly samples: Sample[] }[] = [];
  /** The rules that were copied anew, and whose lag has not been within the limit since. */
  readonly #catchingUp = new Set<string>();
  readonly #limitMs: number;

  constructor(limitMs: number) {
    this.#limitMs = limitMs;
  }

  /**
   * To be called while everything is copied anew, as after a rollback. The copy ends with parts that were read minutes ago, which
   * says nothing about the next ten minutes. Until replication has caught up, the gate `mirror-lag` blocks a step.
   */
  copying({ of, prefix }: RuleRef): void {
    this.#catchingUp.add(`${of} ${prefix}`);
  }

  add({ of, prefix }: RuleRef, sample: Sample): void {
    if (sample.lagMs <= this.#limitMs) this.#catchingUp.delete(`${of} ${prefix}`);
    if (this.#catchingUp.has(`${of} ${prefix}`)) return;
    const samples = this.#of({ of, prefix });
    if (samples === undefined) this.#rules.push({ rule: { of, prefix }, samples: [sample] });
    else samples.push(sample);
    while ((samples?.[0]?.atMs ?? Infinity) < sample.atMs - recentMs) samples?.shift();
  }

  /** The lag of a rule from `fromMs` on. A window that has no sample yet is judged by `now`, the lag at this moment. */
  lagOf(rule: RuleRef, fromMs: number, now: Sample): Lag | undefined {
    const kept = (this.#of(rule) ?? []).filter(({ atMs }) => atMs >= Math.max(fromMs, now.atMs - recentMs));
    const samples = kept.length === 0 && Number.isFinite(now.lagMs) ? [now] : kept;
    const sorted = samples.map(({ lagMs }) => lagMs).toSorted((a, b) => a - b);
    const p99Ms = sorted[Math.floor(sorted.length * 0.99)];

    if (p99Ms === undefined) return undefined;
    const late = samples.filter(({ lagMs }) => lagMs > this.#limitMs);
    const causes = Map.groupBy(
      late.flatMap(({ lagCause }) => lagCause ?? []),
      (cause) => cause,
    );
    const [commonest] = [...causes.values()].toSorted((a, b) => b.length - a.length);
    return { p99Ms, lastLateMs: late.at(-1)?.atMs, cause: commonest?.[0] };
  }

  #of(rule: RuleRef): Sample[] | undefined {
    return this.#rules.find((each) => isSameRule(each.rule, rule))?.samples;
  }
}
