import type { ClientRef, LastingDifference } from './snapshot.ts';

/** One observation of a lasting difference. */
export type Sighting = Pick<
  LastingDifference,
  'of' | 'prefix' | 'name' | 'key' | 'kind' | 'foundBy' | 'beganMs' | 'seenMs'
> & { readonly client?: ClientRef };

export type DifferenceRef = Pick<LastingDifference, 'of' | 'name' | 'kind'>;

const differencesMax = 256;
const clientsMax = 8;

/** The entries that differed lastingly, one record for each episode. When it is full, the one that was seen longest ago goes. */
export class LastingDifferences {
  #all: LastingDifference[];

  /** The differences of an earlier process are no longer watched, so it is unknown when they end. */
  constructor(before: readonly LastingDifference[]) {
    this.#all = before.map((each) => (each.state === 'ongoing' ? { ...each, state: 'unknown' } : each));
  }

  /** Returns the record that had to make room, if any. */
  saw({ client, ...sighting }: Sighting): LastingDifference | undefined {
    let record = this.#all.findLast((each) => isSame(each, sighting));
    // A read from before the episode's end may be confirmed as differing after that end. It does not start a new episode.
    if (record === undefined || (record.state === 'ended' && sighting.beganMs > record.stateMs)) {
      record = { ...sighting, state: 'ongoing', stateMs: sighting.seenMs, reads: 0, clients: [] };
      this.#all.push(record);
    }
    if (record.state === 'unknown') record.state = 'ongoing';
    record.seenMs = Math.max(record.seenMs, sighting.seenMs);
    if (client !== undefined) {
      record.reads += 1;
      const isKnown = record.clients.some(
        ({ accessor, address }) => accessor === client.accessor && address === client.address,
      );
      if (!isKnown && record.clients.length < clientsMax) record.clients.push(client);
    }
    if (this.#all.length <= differencesMax) return undefined;
    const oldest = this.#all.reduce((a, b) => (b.seenMs < a.seenMs ? b : a));
    this.#all = this.#all.filter((each) => each !== oldest);
    return oldest;
  }

  /** Notes what a later look found. `unknown`: there will be no further look. */
  looked(of: DifferenceRef, state: LastingDifference['state'], atMs: number): void {
    const record = this.#all.findLast((each) => isSame(each, of));
    if (record === undefined || record.state === 'ended') return;
    record.state = state;
    record.stateMs = atMs;
    if (state === 'ongoing') record.seenMs = atMs;
  }

  all(): readonly LastingDifference[] {
    return this.#all;
  }
}

function isSame(a: DifferenceRef, b: DifferenceRef): boolean {
  return a.name === b.name && a.of === b.of && a.kind === b.kind;
}
