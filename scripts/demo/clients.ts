// Clients that work for as long as the demo runs. They know nothing of the migration, and record every write that was
// acknowledged to them: all of these must be found in the end.

import { headersWith, operatorToken } from './requests.ts';

/** The values that a key may have in the end. */
interface KeyRecord {
  acknowledged: string;
  /** Values of writes without an answer. */
  readonly possible: string[];
}

export interface Client {
  readonly name: string;
  /** The client's own token; '': the source has no ACLs. */
  readonly token: string;
  /** Where the client sends its requests: to the first, and to the next one when that fails. */
  urls: readonly string[];
}

interface Counts {
  reads: number;
  writes: number;
  failed: number;
  staleOwnReads: number;
}

const keysPerClient = 3;
const patienceMs = 8000;
/** The share of writes among all requests. */
const writeShare = 0.2;

export class LiveClients {
  readonly clients: readonly Client[];
  readonly counts: Counts = { reads: 0, writes: 0, failed: 0, staleOwnReads: 0 };
  readonly #records = new Map<string, KeyRecord>();
  readonly #settings: readonly string[];
  readonly #prefix: string;
  readonly #thinkMs: number;
  readonly #loops: Promise<void>[] = [];
  #isRunning = true;

  /** `settings`: keys that clients only read. */
  constructor(options: {
    readonly clients: readonly Client[];
    readonly prefix: string;
    readonly settings: readonly string[];
    readonly thinkMs: number;
  }) {
    this.clients = options.clients;
    this.#prefix = options.prefix;
    this.#settings = options.settings;
    this.#thinkMs = options.thinkMs;
  }

  start(): void {
    this.#isRunning = true;
    for (const client of this.clients) this.#loops.push(this.#work(client));
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  /** Resolves once clients have made so many more requests: to false where that took too long. */
  async work(requests: number, msMax: number): Promise<boolean> {
    const goal = this.#done + requests;
    for (const endMs = performance.now() + msMax; performance.now() < endMs && this.#done < goal;) {
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    return this.#done >= goal;
  }

  /** Keys that a gateway or server does not show as they were acknowledged. */
  async missingAt(url: string): Promise<readonly string[]> {
    const response = await fetch(`${url}/v1/kv/${this.#prefix}?recurse`, {
      headers: headersWith(operatorToken()),
    });
    if (response.status !== 200) return [`${url} answers ${response.status} ${await response.text()}`];
    const rows = (await response.json()) as readonly { Key: string; Value: string | null }[];
    const found = new Map(
      rows.map(({ Key, Value }) => [Key, Buffer.from(Value ?? '', 'base64').toString('utf8')]),
    );
    return [...this.#records].flatMap(([key, { acknowledged, possible }]) => {
      const seen = found.get(key) ?? '';
      return seen === acknowledged || possible.includes(seen)
        ? []
        : [`${key} is ${JSON.stringify(seen)}, and ${JSON.stringify(acknowledged)} was acknowledged`];
    });
  }

  get #done(): number {
    return this.counts.reads + this.counts.writes;
  }

  async #work(client: Client): Promise<void> {
    const generations = new Map<number, number>();
    let n = 0;
    while (this.#isRunning) {
      n += 1;
      await new Promise((resolve) => setTimeout(resolve, this.#thinkMs * (0.5 + Math.random())));
      if (Math.random() >= writeShare) {
        const key = this.#settings[n % this.#settings.length] ?? '';
        if ((await this.#ask(client, 'GET', `${key}?raw`)) !== undefined) this.counts.reads += 1;
        continue;
      }
      const slot = Math.floor(Math.random() * keysPerClient);
      const generation = generations.get(slot) ?? 0;
      const known = await this.#write(
        client,
        `${this.#prefix}carts/${client.name}/${slot}-${generation}`,
        `${n}`,
      );
      // A write without an answer may still happen at any time: its key is not written again.
      if (!known) generations.set(slot, generation + 1);
    }
  }

  /** Answers whether the outcome is known. */
  async #write(client: Client, key: string, value: string): Promise<boolean> {
    const record = this.#records.get(key) ?? { acknowledged: '', possible: [] };
    this.#records.set(key, record);
    const url = client.urls[0];
    const answer = await this.#ask(client, 'PUT', key, value);
    if (answer !== 'true') {
      record.possible.push(value);
      return false;
    }
    record.acknowledged = value;
    this.counts.writes += 1;
    const read = await this.#ask(client, 'GET', `${key}?raw`);
    if (read === undefined) return true;
    this.counts.reads += 1;
    // The gateway that took the write must show it at once. Others may show it a little later.
    if (read !== value && client.urls[0] === url) this.counts.staleOwnReads += 1;
    return true;
  }

  /** Undefined: the request failed, and the client turns to its next URL. */
  async #ask(
    client: Client,
    method: 'GET' | 'PUT',
    path: string,
    body?: string,
  ): Promise<string | undefined> {
    const [url, ...others] = client.urls;
    try {
      const response = await fetch(`${url}/v1/kv/${path}`, {
        method,
        headers: headersWith(client.token),
        signal: AbortSignal.timeout(patienceMs),
        ...(body === undefined ? {} : { body }),
      });
      const text = await response.text();
      if (response.status < 500) return text;
    } catch {
      // As with an error, the outcome is not known.
    }
    this.counts.failed += 1;
    if (url === client.urls[0]) client.urls = [...others, url ?? ''];
    return undefined;
  }
}

/** A client that follows one key by blocking queries, as watchers of configuration do. */
export class Watcher {
  /** How often the index fell, which only a rollback may cause. */
  indexFalls = 0;
  last = '';
  readonly #stopping = new AbortController();
  readonly #loop: Promise<void>;

  constructor(url: string, key: string, token: string) {
    this.#loop = this.#watch(`${url}/v1/kv/${key}?raw`, headersWith(token));
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#loop;
  }

  async #watch(url: string, headers: Readonly<Record<string, string>>): Promise<void> {
    let index = 0;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        const response = await fetch(`${url}&wait=30s&index=${index}`, { headers, signal });
        const text = await response.text();
        if (response.status !== 200) throw new Error(text);
        const shown = Number(response.headers.get('X-Consul-Index'));
        if (shown < index) this.indexFalls += 1;
        this.last = text;
        index = shown;
      } catch {
        await new Promise((resolve) => setTimeout(resolve, 200));
      }
    }
  }
}
