import { setTimeout as sleep } from 'node:timers/promises';
import type { FleetAnswer, FleetClient } from '../../../test/support/fleet-client.ts';
import type { Machine, Region } from '../../../test/support/reference/machine.ts';

/** Where a client sends its requests: to a server, to its host's agent, or to the balancer. */
export interface Place {
  readonly name: string;
  readonly kind: 'server' | 'host' | 'balancer';
  readonly region: Region;
  readonly machine?: Machine;
  readonly client: FleetClient;
}

const timeoutMs = 10_000;

/** What all clients of one drill share: the time that they run, and what they noticed. */
export class Observations {
  /** The machines that the drill has harmed. Their own clients may fail, but must not get wrong responses. */
  readonly harmed = new Set<Machine>();
  /** By the text of the failure. */
  readonly failures = new Map<string, number>();
  readonly wrong: string[] = [];
  readonly lostLocks: string[] = [];
  readonly doubledLocks: string[] = [];
  readonly #over = new AbortController();
  readonly #running = new Set<Promise<void>>();

  /** It aborts when the clients are to stop. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  isHealthy({ machine }: Place): boolean {
    return machine === undefined || !this.harmed.has(machine);
  }

  /** Sends one request, and never repeats it. Returns undefined if it failed. */
  async ask(place: Place, method: string, path: string, body?: string): Promise<FleetAnswer | undefined> {
    try {
      const response = await place.client.ask(method, `/v1/${path}`, body, AbortSignal.timeout(timeoutMs));
      if (response.status === 200 || response.status === 404) return response;
      if (response.status === 409 && response.text.includes('index is stale')) return response;
      this.failed(place, `${response.status} ${response.text.slice(0, 120)}`);
    } catch (error) {
      this.failed(place, (error as Error).name === 'AbortError' ? 'no response in 10 s' : String(error));
    }
    return undefined;
  }

  failed(place: Place, why: string): void {
    if (!this.isHealthy(place)) return;
    const text = `${place.name}: ${why.trim().replaceAll(/\d{4,}/g, 'N')}`;
    this.failures.set(text, (this.failures.get(text) ?? 0) + 1);
  }

  /** Runs `round` until the end, with a pause after each time. */
  repeat(pauseMs: number, round: () => Promise<void> | void): void {
    const loop = async (): Promise<void> => {
      while (!this.signal.aborted) {
        await round();
        await sleep(pauseMs);
      }
    };
    this.track(loop());
  }

  /** `stop` waits for this work. */
  track(work: Promise<void>): void {
    const tracked = work.finally(() => this.#running.delete(tracked));
    this.#running.add(tracked);
  }

  async stop(): Promise<void> {
    this.#over.abort();
    await Promise.all(this.#running);
  }
}
