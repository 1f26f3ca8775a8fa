import type { Observations, Place } from './observations.ts';

/** A counter that clients raise with `?cas=`. It is the list of its increments, so that each can be looked for afterwards. */
export class Counter {
  /** The conditional writes that were refused, in words. With a single client, there should be none. */
  readonly refused: string[] = [];
  readonly #seen: Observations;
  readonly #key: string;
  readonly #acknowledged: string[] = [];

  constructor(seen: Observations, key = 'eu/counter') {
    this.#seen = seen;
    this.#key = key;
  }

  get value(): number {
    return this.#acknowledged.length;
  }

  /** The client writes with `?cas=` and with a transaction in turn. */
  addClient(place: Place, pauseMs = 400): void {
    const key = this.#key;
    // Only a consistent read is promised the latest write of another region's key.
    const mode = /^(eu|us)\//.test(key) && !key.startsWith(place.region) ? '?consistent' : '';
    let count = 0;
    this.#seen.repeat(pauseMs, async () => {
      const read = await this.#seen.ask(place, 'GET', `kv/${key}${mode}`);
      if (read === undefined) return;
      const [entry] = JSON.parse(read.text || '[]') as { Value: string; ModifyIndex: number }[];
      const id = `${place.name}:${count++}`;
      const value = `${Buffer.from(entry?.Value ?? '', 'base64').toString()} ${id}`;
      const index = entry?.ModifyIndex ?? 0;
      const txn = JSON.stringify([{ KV: { Verb: 'cas', Key: key, Value: btoa(value), Index: index } }]);
      const sentAt = new Date();
      const written = await (count % 2 === 0
        ? this.#seen.ask(place, 'PUT', 'txn', txn)
        : this.#seen.ask(place, 'PUT', `kv/${key}?cas=${index}`, value));
      if (written === undefined) return;
      if (written.status === 200 && written.text.trim() !== 'false') this.#acknowledged.push(id);
      else {
        const wasLatest = value.endsWith(`${this.#acknowledged.at(-1) ?? ''} ${id}`);
        this.refused.push(
          `${key}: index ${index} of ${wasLatest ? 'the latest' : 'an older'} value, sent at ${sentAt.toISOString()}, ` +
            `was refused after ${Date.now() - sentAt.getTime()} ms`,
        );
      }
    });
  }

  /** An increment is missing if a later `?cas=` succeeded over it unseen. */
  async check({ client }: Place): Promise<void> {
    const counted = new Set((await client.key(this.#key, 'consistent'))?.value.split(' '));
    if (this.#acknowledged.length === 0) throw new Error('the counter was never raised');
    for (const id of this.#acknowledged)
      if (!counted.has(id)) this.#seen.wrong.push(`the counter lacks ${id}`);
  }
}
