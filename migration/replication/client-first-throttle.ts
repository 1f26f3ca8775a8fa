import type { Clock } from '../../src/kernel/clock.ts';
import { Slots } from '../../src/kernel/slots.ts';
import type { LagMeter } from './lag-meter.ts';
import type { Throttles } from './throttles.ts';

export interface ClientFirstThrottleOptions {
  readonly clock: Pick<Clock, 'sleep'>;
  readonly throttles: Throttles;
  readonly lagMeter: LagMeter;
  /** Whether clients' requests to Consul are slow at any gateway. */
  readonly areClientsSlow: () => boolean;
  /** The greatest lag of the rules whose reads the gateways serve; 0 if there are none. */
  readonly servedLagMs: () => number;
  readonly lagMsMax: () => number;
}

const gapMs = 500;
/** How long the status shows the throttling after each delayed request. */
const shownMs = 2000;
/** The rest of the limit on lag is left for catching up. */
const lagShare = 1 / 3;

/** Slows replication down to two requests a second while clients' requests to Consul are slow. */
export class ClientFirstThrottle {
  readonly #options: ClientFirstThrottleOptions;
  readonly #oneAtATime = new Slots(1);
  #steps = 0;

  constructor(options: ClientFirstThrottleOptions) {
    this.#options = options;
  }

  /** Resolves when replication may send a request. */
  async beforeRequest(signal: AbortSignal): Promise<void> {
    if (!this.#isDue) return;
    const { clock, throttles, lagMeter } = this.#options;
    await this.#oneAtATime.run(async () => {
      if (!this.#isDue) return;
      throttles.note("clients' requests to Consul are slow", shownMs);
      lagMeter.addHeldBack();
      await clock.sleep(gapMs, signal);
    });
  }

  /** Runs at full speed while a step waits for replication, since writes may be paused. */
  async forStep<T>(work: () => Promise<T>): Promise<T> {
    this.#steps += 1;
    try {
      return await work();
    } finally {
      this.#steps -= 1;
    }
  }

  get #isDue(): boolean {
    const { areClientsSlow, servedLagMs, lagMsMax } = this.#options;
    return this.#steps === 0 && areClientsSlow() && servedLagMs() < lagShare * lagMsMax();
  }
}
