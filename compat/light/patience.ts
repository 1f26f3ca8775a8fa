import { answerMsMax } from './protocol.ts';

/** With the pause between heartbeats, this leaves 2 s to attach elsewhere before the host turns critical. */
const patientMs = 6000;
const slowMs = answerMsMax / 2;
/** A move has helped once responses have been quick for this long. */
const calmMs = 10_000;

/** How long an agent waits for its gateway. If the next gateway is slow too, then all are, and more moves only add to their load. */
export class Patience {
  /** When the agent last left a gateway, or had a slow response after that. Undefined: it has been calm since. */
  #troubleMs: number | undefined;
  #ms = answerMsMax;

  get ms(): number {
    return this.#ms;
  }

  /** The agent has left a gateway that did not serve it. */
  left(nowMs: number): void {
    if (this.#troubleMs !== undefined) this.#ms = patientMs;
    this.#troubleMs = nowMs;
  }

  /** A heartbeat, or an attempt to attach, has ended. */
  waited(fromMs: number, nowMs: number): void {
    if (this.#troubleMs === undefined) return;
    if (nowMs - fromMs >= slowMs) [this.#troubleMs, this.#ms] = [nowMs, patientMs];
    else if (nowMs - this.#troubleMs >= calmMs) [this.#troubleMs, this.#ms] = [undefined, answerMsMax];
  }
}
