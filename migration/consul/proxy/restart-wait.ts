import type { Clock } from '../../../src/kernel/clock.ts';

const waitMsMax = 15_000;
const probeMs = 50;

/**
 * Makes requests wait while the Consul server on this machine restarts. An open port is not enough: until the server has applied its log,
 * it refuses valid tokens and serves old data.
 */
export class RestartWait {
  readonly #clock: Clock;
  readonly #readSelf: () => Promise<string>;
  readonly #isAwaited: () => boolean;
  readonly #stopping: AbortSignal;
  /** Resolves when the wait is over. Undefined: requests may be sent. */
  over: Promise<void> | undefined;
  /** The last wait ran out, so requests fail at once until Consul responds. */
  #hasGivenUp = false;

  /**
   * `readSelf`: the body of `/v1/agent/self`, or ''. `isAwaited`: false once the gateway no longer follows this Consul. That ends a
   * wait.
   */
  constructor(
    clock: Clock,
    readSelf: () => Promise<string>,
    isAwaited: () => boolean,
    stopping: AbortSignal,
  ) {
    this.#clock = clock;
    this.#readSelf = readSelf;
    this.#isAwaited = isAwaited;
    this.#stopping = stopping;
  }

  /** To be called when a connection was refused or has broken. Returns whether requests wait. */
  begin(): boolean {
    if (this.#hasGivenUp || !this.#isAwaited()) return false;
    this.over ??= this.#untilBack().finally(() => (this.over = undefined));
    return true;
  }

  responded(): void {
    this.#hasGivenUp = false;
  }

  async #untilBack(): Promise<void> {
    const dueMs = this.#clock.monoMs() + waitMsMax;
    while (this.#isAwaited() && !hasAppliedLog(await this.#readSelf())) {
      this.#hasGivenUp = this.#clock.monoMs() > dueMs || this.#stopping.aborted;
      if (this.#hasGivenUp) return;
      await this.#clock.sleep(probeMs, this.#stopping);
    }
  }
}

/** After a start, the commit index is 0 until the leader has been heard. */
function hasAppliedLog(self: string): boolean {
  const stat = (name: string): number => Number(new RegExp(`"${name}":\\s*"(\\d+)"`).exec(self)?.[1]);
  return (
    stat('commit_index') > 0 && stat('applied_index') >= stat('commit_index') && stat('fsm_pending') === 0
  );
}
