import { batchesOf } from '../../../src/kernel/batches.ts';
import type { AnyPlace, Observations } from './observations.ts';

/** Data that is always written as a whole, and never gets the same state twice. */
interface Shape {
  /** The path and query that read it. */
  read(name: string): string;
  /** The state in the body of that read. Absent data is the empty text. */
  stateIn(body: string): string;
  /** The request that writes the nth state, and that state. */
  change(name: string, n: number): { readonly path: string; readonly body: string; readonly state: string };
}

export const singleKey: Shape = {
  read: (name) => `kv/${name}?raw`,
  stateIn: (body) => body,
  change: (name, n) => ({ path: `kv/${name}`, body: String(n), state: String(n) }),
};

const set = (Key: string): object => ({ KV: { Verb: 'set', Key, Value: 'eA==' } });

/** A folder that each transaction deletes and fills with other keys. */
export const replacedList: Shape = {
  read: (name) => `kv/${name}/?keys`,
  stateIn: (body) => (JSON.parse(body || '[]') as string[]).join(),
  change(name, n) {
    const keys = Array.from({ length: 2 + (n % 3) }, (_, i) => `${name}/${n}-${i}`);
    const body = JSON.stringify([{ KV: { Verb: 'delete-tree', Key: `${name}/` } }, ...keys.map(set)]);
    return { path: 'txn', body, state: keys.join() };
  },
};

/**
 * One client changes data, and another one reads and watches it with default reads. Each response must have a state that was
 * written, and none that is older than an acknowledged write or an earlier response.
 */
export class Watched {
  readonly #seen: Observations;
  readonly #prefix: string;
  readonly #shape: Shape;
  /** A write without a response may take effect at any later time, so the data then gets a new name. */
  #generation = 0;
  #states = [''];
  /** The position in `#states` of the newest state that a client knows of. */
  #known = 0;

  constructor(seen: Observations, prefix: string, shape: Shape) {
    this.#seen = seen;
    this.#prefix = prefix;
    this.#shape = shape;
  }

  /** Replaces a folder that is too large for a server to delete in one step. Returns whether all requests got a response. */
  static async replaceLargeList(seen: Observations, writer: AnyPlace, reader: AnyPlace): Promise<boolean> {
    const list = new Watched(seen, 'eu/large', replacedList);
    const keys = Array.from({ length: 3000 }, (_, n) => `${list.#name}/old-${1000 + n}`);
    for (const some of batchesOf(keys, 60))
      if ((await seen.write(writer, 'PUT', 'txn', JSON.stringify(some.map(set)))) !== true) return false;
    list.#states = [keys.join()];
    return list.round(writer, reader);
  }

  get #name(): string {
    return `${this.#prefix}/${this.#generation}`;
  }

  /** Returns whether all requests got a response. */
  async round(writer: AnyPlace, reader: AnyPlace): Promise<boolean> {
    const first = await this.#read(reader);
    if (first === undefined) return false;
    const next = this.#states.length;
    const { path, body, state } = this.#shape.change(this.#name, next);
    this.#states.push(state);
    let isWritten: boolean | undefined;
    const write = async (): Promise<boolean> => {
      isWritten = (await this.#seen.write(writer, 'PUT', path, body)) === true;
      if (!isWritten) return false;
      this.#known = next;
      // A watch with an old index returns at once.
      return (await this.#read(reader)) !== undefined && (await this.#read(reader, 1)) !== undefined;
    };
    const isOver = (): boolean => isWritten === false || this.#seen.signal.aborted;
    const watch = async (): Promise<boolean> => {
      let last: typeof first | undefined = first;
      while (last !== undefined && last.position < next && !isOver())
        last = await this.#read(reader, last.index);
      return last !== undefined;
    };
    const results = await Promise.all([watch(), write()]);
    if (isWritten !== true) [this.#generation, this.#states, this.#known] = [this.#generation + 1, [''], 0];
    return results.every(Boolean);
  }

  async #read(place: AnyPlace, after?: number): Promise<{ position: number; index: number } | undefined> {
    const known = this.#known;
    const [kind, query] = after === undefined ? ['read', ''] : ['watch', `&index=${after}&wait=2s`];
    const response = await this.#seen.ask(place, 'GET', this.#shape.read(this.#name) + query);
    if (response === undefined) return undefined;
    const state = this.#shape.stateIn(response.text);
    const position = this.#states.lastIndexOf(state);
    if (position < 0)
      this.#seen.wrong.push(
        `a ${kind} at ${place.name} got a state of ${this.#name} that nobody wrote: ${state.split(',').length} keys, ${state.slice(0, 200)}`,
      );
    else if (position < known)
      this.#seen.missed(place, `write ${known} of ${this.#name} in a ${kind}`, response);
    this.#known = Math.max(this.#known, position);
    return { position, index: response.index };
  }
}
