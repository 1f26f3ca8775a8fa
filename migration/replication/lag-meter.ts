import type { RequestTiming } from '../consul/consul.ts';
import type { LagCause } from '../terminal/lag-cause.ts';

/** A cause is judged by the last one or two periods of this length. */
const periodMs = 5000;
/** The event loop is full above this share of its time. */
const fullLoad = 0.9;
/** Some of replication's requests cost Consul almost nothing. If none of them returns within this time, the link is slow. */
const slowLinkMs = 250;
const slowConsulMs = 1000;

class Period {
  load = 0;
  requests = 0;
  unanswered = 0;
  limited = 0;
  heldBack = 0;
  queuedMs = 0;
  tookMs = 0;
  longestQueuedMs = 0;
  fastestMs = Infinity;
  slowestMs = 0;
}

/** Tells from the gateway's load and from replication's requests what replication mostly waits for. */
export class LagMeter {
  readonly #monoMs: () => number;
  readonly #load: () => number;
  #before = new Period();
  #present = new Period();
  #beganMs: number;

  /** `load`: the share of its time that the event loop was at work since the last call, from 0 to 1. */
  constructor(monoMs: () => number, load: () => number) {
    this.#monoMs = monoMs;
    this.#load = load;
    this.#beganMs = monoMs();
  }

  add({ queuedMs, tookMs, outcome }: RequestTiming): void {
    const period = this.#currentPeriod();
    period.requests += 1;
    period.queuedMs += queuedMs;
    period.longestQueuedMs = Math.max(period.longestQueuedMs, queuedMs);
    if (outcome !== 'answered') period[outcome] += 1;
    if (tookMs === undefined || outcome === 'unanswered') return;
    period.tookMs += tookMs;
    period.fastestMs = Math.min(period.fastestMs, tookMs);
    period.slowestMs = Math.max(period.slowestMs, tookMs);
  }

  /** A request was held back, because Consul responds slowly to clients. */
  addHeldBack(): void {
    this.#currentPeriod().heldBack += 1;
  }

  /** Undefined: nothing stands out. */
  get cause(): LagCause | undefined {
    const periods = [this.#currentPeriod(), this.#before];
    const all = (field: keyof Period): readonly number[] => periods.map((period) => period[field]);
    const sum = (field: keyof Period): number => all(field).reduce((a, b) => a + b);
    // A full core delays the reading of every response, so the times below would blame Consul or the link.
    if (this.#before.load >= fullLoad) return 'core';
    if (2 * sum('unanswered') > sum('requests')) return 'link';
    // The gateway lowers its own bound when Consul limits requests.
    if (sum('limited') > 0) return 'consul';
    if (Math.max(...all('longestQueuedMs')) >= slowLinkMs && sum('queuedMs') > sum('tookMs')) return 'bound';
    const fastestMs = Math.min(...all('fastestMs'));
    if (Number.isFinite(fastestMs) && fastestMs >= slowLinkMs) return 'link';
    return Math.max(...all('slowestMs')) >= slowConsulMs || sum('heldBack') > 0 ? 'consul' : undefined;
  }

  /** Returns the present period. */
  #currentPeriod(): Period {
    const nowMs = this.#monoMs();
    if (nowMs - this.#beganMs < periodMs) return this.#present;
    this.#present.load = this.#load();
    [this.#before, this.#present, this.#beganMs] = [this.#present, new Period(), nowMs];
    return this.#present;
  }
}
