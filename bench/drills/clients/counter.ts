import type { Observations, Place } from './observations.ts';

const key = 'eu/counter';

/** A counter that clients raise with `?cas=`. It is the list of its increments, so that each can be looked for afterwards. */
export class Counter {
  readonly #seen: Observations;
  readonly #acknowledged: string[] = [];

  constructor(seen: Observations) {
    this.#seen = seen;
  }

  addClient(place: Place): void {
    let count = 0;
    this.#seen.repeat(400, async () => {
      const read = await this.#seen.ask(place, 'GET', `kv/${key}`);
      if (read === undefined) return;
      const [entry] = JSON.parse(read.text || '[]') as { Value: string; ModifyIndex: number }[];
      const id = `${place.name}:${count++}`;
      const value = `${Buffer.from(entry?.Value ?? '', 'base64').toString()} ${id}`;
      const written = await this.#seen.ask(place, 'PUT', `kv/${key}?cas=${entry?.ModifyIndex ?? 0}`, value);
      if (written?.text.trim() === 'true') this.#acknowledged.push(id);
    });
  }

  /** An increment is missing if a later `?cas=` succeeded over it unseen. */
  async check({ client }: Place): Promise<void> {
    const counted = new Set((await client.key(key, 'consistent'))?.value.split(' '));
    if (this.#acknowledged.length === 0) throw new Error('the counter was never raised');
    for (const id of this.#acknowledged)
      if (!counted.has(id)) this.#seen.wrong.push(`the counter lacks ${id}`);
  }
}
