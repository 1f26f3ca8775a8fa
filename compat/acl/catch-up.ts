import type { Confirmation } from '../fleet/fleet-port.ts';

/** Rounds begin at least so far apart, however many clients send tokens that nobody knows. The value is an estimate. */
const roundMsMin = 100;

export interface CatchUpOptions {
  /** Resolves once this replica has all that the live gateways had logged, or with the reason why that is not known. */
  readonly confirm: () => Promise<Confirmation>;
  /** There is no other gateway: nothing can be missing at this one. */
  readonly isAlone: () => boolean;
  readonly monoMs: () => number;
  readonly sleep: (ms: number) => Promise<void>;
}

/**
 * Tells whether what is missing at this gateway does not exist or has not arrived. Everybody who asks until a round begins shares it, so
 * the other gateways are asked at a bounded rate.
 */
export class CatchUp {
  readonly #options: CatchUpOptions;
  #next: Promise<string | undefined> | undefined;
  #startedMs = -Infinity;

  constructor(options: CatchUpOptions) {
    this.#options = options;
  }

  get isAlone(): boolean {
    return this.#options.isAlone();
  }

  /** Resolves with undefined once this gateway has all that was logged anywhere before the call, or with the reason why not. */
  round(): Promise<string | undefined> {
    this.#next ??= this.#round();
    return this.#next;
  }

  async #round(): Promise<string | undefined> {
    const { confirm, monoMs, sleep } = this.#options;
    const waitMs = this.#startedMs + roundMsMin - monoMs();
    // Also without a wait the round begins later than this call, so that `#next` is set by then.
    await (waitMs > 0 ? sleep(waitMs) : undefined);
    // A caller that comes from now on may miss something that this round does not ask for.
    this.#next = undefined;
    this.#startedMs = monoMs();
    const answer = await confirm();
    return answer.kind === 'confirmed' ? undefined : `${answer.owner || 'nobody'}: ${answer.reason}`;
  }
}
