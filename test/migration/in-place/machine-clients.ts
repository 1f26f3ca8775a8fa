import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { FleetClient } from '../../support/fleet-client.ts';
import { eventually } from '../../support/reference/fleet.ts';

/** Clients that start together and pause equally long would send all their requests at the same moments. */
const pauseAbout = (ms: number): Promise<void> => delay(ms * (0.5 + Math.random()));

/** The programs of one machine, at the address that they always had: a service with a TTL, a lock that depends on it, and a writer. */
export class MachineClients {
  readonly #name: string;
  readonly #api: FleetClient;
  readonly #acknowledged: string[] = [];
  #session = '';
  #running: Promise<void> | undefined;
  #isStopped = false;
  /** The responses that were neither a success nor a broken connection. */
  readonly errors: string[] = [];
  readonly #writeEveryMs: number;

  constructor(name: string, api: FleetClient, writeEveryMs = 200) {
    this.#writeEveryMs = writeEveryMs;
    this.#name = name;
    this.#api = api;
  }

  async start(): Promise<void> {
    const api = this.#api;
    await api.put('/v1/agent/service/register', JSON.stringify({ Name: 'db', Check: { TTL: '1h' } }));
    await api.put('/v1/agent/check/pass/service:db');
    const session = { Name: this.#name, Checks: ['serfHealth', 'service:db'], LockDelay: '1ms' };
    await eventually(async () => {
      const { status, text } = await api.put('/v1/session/create', JSON.stringify(session));
      if (status === 200) return Boolean((this.#session = (JSON.parse(text) as { ID: string }).ID));
      // As Consul's own client, it waits before it tries again.
      await delay(1000);
      throw new Error(text);
    });
    assert.equal((await api.put(`/v1/kv/locks/${this.#name}?acquire=${this.#session}`)).text.trim(), 'true');
    this.#running ??= this.#write();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async holdsLock(through: FleetClient): Promise<boolean> {
    const [entry] = await through.json<{ Session?: string }[]>(`/v1/kv/locks/${this.#name}?consistent`);
    return entry?.Session === this.#session;
  }

  async lostWrites(through: FleetClient): Promise<readonly string[]> {
    const acknowledged = [...this.#acknowledged];
    const stored = new Set(await through.json<string[]>(`/v1/kv/ledger/${this.#name}/?keys&consistent`));
    return acknowledged.filter((key) => !stored.has(key));
  }

  async #write(): Promise<void> {
    for (let n = 0; !this.#isStopped; n += 1) {
      const key = `ledger/${this.#name}/${n}`;
      if (await this.#put(`/v1/kv/${key}`)) this.#acknowledged.push(key);
      await pauseAbout(this.#writeEveryMs);
    }
  }

  async #put(path: string): Promise<boolean> {
    const answer = await this.#api.put(path, 'x').catch(() => undefined);
    if (answer !== undefined && answer.status !== 200) this.errors.push(`${answer.status} ${answer.text}`);
    return answer?.status === 200;
  }
}
