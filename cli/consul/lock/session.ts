import { setTimeout } from 'node:timers/promises';
import { CommandFailure } from '../../../compat/client/failure.ts';
import type { Api } from '../../../compat/client/api.ts';

const ttlMs = 15_000;

/** A session that is renewed until it is ended. Locks go with it when this process dies. */
export class HeldSession {
  readonly id: string;
  readonly #api: Api;
  readonly #ended = new AbortController();

  private constructor(api: Api, id: string) {
    this.#api = api;
    this.id = id;
    void this.#renew();
  }

  static async open(api: Api, name: string, behavior: 'release' | 'delete'): Promise<HeldSession> {
    const { ID } = await api.json<{ readonly ID: string }>('PUT', '/v1/session/create', {
      body: { Name: name, TTL: `${ttlMs / 1000}s`, Behavior: behavior },
    });
    return new HeldSession(api, ID);
  }

  async end(): Promise<void> {
    this.#ended.abort();
    await this.#api.done('PUT', `/v1/session/destroy/${this.id}`);
  }

  /** Whoever holds the lock sees by the lock itself that the session was lost, so a failure is only tried again. */
  async #renew(): Promise<void> {
    const { signal } = this.#ended;
    while (!signal.aborted) {
      try {
        await setTimeout(ttlMs / 2, undefined, { signal, ref: false });
        await this.#api.ask('PUT', `/v1/session/renew/${this.id}`, { signal });
      } catch (error) {
        if (!signal.aborted && !(error instanceof CommandFailure)) throw error;
      }
    }
  }
}
