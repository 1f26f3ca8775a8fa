import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import type { TLSSocket } from 'node:tls';
import { clientAddress, farAddress, type Product } from './machine.ts';

/** What clients see, by subject: each state that was not the state before. */
export type Story = Readonly<Record<string, readonly string[]>>;

/** A request of a client may take this long. */
const answerMs = 5000;
const pauseMs = 250;

/** Clients of one program, which use it all the time as applications do, and remember what changed for them. */
export class Clients {
  readonly #product: Product;
  readonly #caFile: string;
  readonly #story = new Map<string, string[]>();
  #stopped = false;
  #running: Promise<unknown> = Promise.resolve();

  constructor(product: Product, caFile: string) {
    this.#product = product;
    this.#caFile = caFile;
  }

  async start(): Promise<void> {
    const far = `http://${farAddress(this.#product)}/`;
    const service = {
      Name: 'far',
      Port: 80,
      Checks: [
        { CheckID: 'http', HTTP: far, Interval: '1s', Timeout: '5s' },
        { CheckID: 'ttl', TTL: '10s' },
      ],
    };
    await this.#put('/v1/agent/service/register', service);
    const { ID: session } = (await this.#put('/v1/session/create', { TTL: '10s' })) as { ID: string };
    const checks = async (): Promise<Record<string, { Status: string }>> =>
      (await this.#ask('/v1/agent/checks')) as Record<string, { Status: string }>;
    let writes = 0;
    this.#running = Promise.all([
      this.#repeat('a key', async () => {
        writes += 1;
        await this.#put('/v1/kv/count', writes);
        return (await this.#ask('/v1/kv/count?raw')) === writes ? 'reads as written' : 'is another';
      }),
      this.#repeat('a lock', async () => {
        await this.#put(`/v1/session/renew/${session}`, {});
        return (await this.#put(`/v1/kv/lock?acquire=${session}`, {})) === true ? 'held' : 'lost';
      }),
      this.#repeat('a watcher', async () => this.#watch()),
      this.#repeat('the TTL check', async () => {
        await this.#put('/v1/agent/check/pass/ttl', {});
        return (await checks())['ttl']?.Status ?? 'gone';
      }),
      this.#repeat('the HTTP check', async () => (await checks())['http']?.Status ?? 'gone'),
      this.#repeat('the far member', async () => {
        const members = (await this.#ask('/v1/agent/members')) as { Name: string; Status: number }[];
        const status = members.find(({ Name }) => Name === 'far')?.Status ?? 0;
        return ['unknown', 'alive', 'leaving', 'left', 'failed'][status] ?? 'unknown';
      }),
      this.#repeat('the far node', async () => {
        const health = (await this.#ask('/v1/health/node/far')) as { CheckID: string; Status: string }[];
        return health.find(({ CheckID }) => CheckID === 'serfHealth')?.Status ?? 'unknown';
      }),
      this.#repeat('the certificate', () => this.#certificate()),
    ]);
  }

  /** Resolves when clients see this; rejects when they do not for too long. */
  async see(subject: string, state: string, withinMs: number): Promise<void> {
    const untilMs = performance.now() + withinMs;
    while (this.#story.get(subject)?.at(-1) !== state) {
      if (performance.now() > untilMs) {
        const seen = this.#story.get(subject)?.join(', ') ?? 'nothing';
        throw new Error(`clients of ${this.#product.name}: ${subject} is not ${state}, but was ${seen}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  /** From here on the story is told. */
  forget(): void {
    for (const states of this.#story.values()) states.splice(0, states.length - 1);
  }

  async stop(): Promise<Story> {
    this.#stopped = true;
    await this.#running;
    return Object.fromEntries(this.#story);
  }

  async #repeat(subject: string, look: () => Promise<string>): Promise<void> {
    const states: string[] = [];
    this.#story.set(subject, states);
    while (!this.#stopped) {
      const state = await look().catch((error: unknown) => `error: ${String(error)}`);
      if (state !== states.at(-1)) states.push(state);
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  }

  /** Waits for a change that is made half a second later. */
  async #watch(): Promise<string> {
    const url = `http://${clientAddress(this.#product)}:8500/v1/kv/watched`;
    const index = (await fetch(url, { signal: AbortSignal.timeout(answerMs) })).headers.get('x-consul-index');
    const startMs = performance.now();
    const woken = fetch(`${url}?index=${index}&wait=30s`, { signal: AbortSignal.timeout(30_000) });
    await new Promise((resolve) => setTimeout(resolve, 500));
    await this.#put('/v1/kv/watched', startMs);
    await (await woken).arrayBuffer();
    return performance.now() - startMs < answerMs ? 'learns of changes' : 'learns of changes late';
  }

  /** The name in the certificate that HTTPS serves, which the authority has signed. */
  #certificate(): Promise<string> {
    return new Promise((resolve, reject) => {
      const place = { host: clientAddress(this.#product), port: 8501, path: '/v1/status/leader' };
      const asked = request({
        ...place,
        ca: readFileSync(this.#caFile),
        servername: 'localhost',
        agent: false,
        timeout: answerMs,
      });
      asked.on('error', reject);
      asked.on('timeout', () => asked.destroy(new Error('no answer in time')));
      asked.on('response', (response) => {
        resolve(String((response.socket as TLSSocket).getPeerCertificate().subject.CN));
        response.resume();
      });
      asked.end();
    });
  }

  #put(path: string, body: unknown): Promise<unknown> {
    return this.#ask(path, { method: 'PUT', body: JSON.stringify(body) });
  }

  async #ask(path: string, init: RequestInit = {}): Promise<unknown> {
    const url = `http://${clientAddress(this.#product)}:8500${path}`;
    const response = await fetch(url, { ...init, signal: AbortSignal.timeout(answerMs) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${response.status} ${text}`);
    return text === '' ? undefined : JSON.parse(text);
  }
}
