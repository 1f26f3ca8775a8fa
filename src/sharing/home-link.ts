import type { CallResult } from '../node/requests/calls.ts';
import type { Feed, HomeFacts } from '../state/sharing/settings.ts';
import { fromBytes, toBytes, type Schema } from '../wire/schema.ts';
import { isBucketCount, type Digests } from './digests.ts';
import { fetchBytesMax, fetchedSchema, requestSchema, watchedSchema } from './messages.ts';
import type { Fetch, Fetched, HeldBucket, Watch } from './messages.ts';

export interface HomeGateway {
  readonly id: string;
  readonly name: string;
}

export interface WanPorts {
  /** The live gateways of a datacenter that can serve followers, the nearest first. */
  readonly gatewaysOf: (datacenter: string) => readonly HomeGateway[];
  readonly call: (gatewayId: string, body: Uint8Array, waitMs: number) => Promise<CallResult>;
  readonly monoMs: () => number;
}

/** What one `watch` found. The fetches that follow it go to the same gateway. */
export interface Comparison {
  readonly gateway: HomeGateway;
  readonly cluster: string;
  readonly run: string;
  readonly facts: HomeFacts;
  /** A copy that has fetched `differing` has everything that the home had at this time, by the follower's monotonic clock. */
  readonly asOfMs: number;
  readonly buckets: number;
  readonly differing: readonly number[];
  /** Set if the reply had all rows that differ, so that nothing has to be fetched. */
  readonly changes: Fetched | null;
}

/** Time limits, beside the wait: for a watch at rest, and for a call that may have to read or send much. The values are estimates. */
const quickCallMsMax = 2500;
const slowCallMsMax = 10_000;
/** One fetch lists about this many keys of the copy, in at most this many buckets. */
const heldKeysMax = 5000;
const heldBucketsMax = 128;

/** A follower's calls about one feed. They go to one gateway at home until that fails. Methods reject with a text for operators. */
export class HomeLink {
  readonly #ports: WanPorts;
  readonly #home: string;
  readonly #feed: Feed;
  readonly #digests: Digests;
  #gatewayId = '';
  /** The last comparison whose rows may have been written. */
  #used: Comparison | undefined;

  constructor(ports: WanPorts, home: string, feed: Feed, digests: Digests) {
    this.#ports = ports;
    this.#home = home;
    this.#feed = feed;
    this.#digests = digests;
  }

  /** Changes nothing, so the caller may abandon it. */
  async compare(waitMs: number, isConsistent: boolean): Promise<Comparison> {
    const { gatewaysOf, monoMs } = this.#ports;
    const gateways = gatewaysOf(this.#home);
    const gateway = gateways.find(({ id }) => id === this.#gatewayId) ?? gateways[0];
    if (gateway === undefined) {
      throw new Error(
        `no gateway in ${this.#home} is reachable that can share. See "grapevine members -wan"`,
      );
    }
    this.#gatewayId = gateway.id;
    const [used, sentMs, { sum, rows }] = [this.#used, monoMs(), this.#digests];
    const watch: Watch = {
      kind: 'watch',
      feed: this.#feed,
      run: used?.run ?? '',
      isConsistent,
      waitMs,
      sum,
      rows,
    };
    const limitMs = waitMs + (used?.gateway.id === gateway.id ? quickCallMsMax : slowCallMsMax);
    const { cluster, run, freshMs, sums, ...reply } = await this.#call(
      gateway,
      watch,
      watchedSchema,
      limitMs,
    );
    const facts = reply.facts ?? used?.facts;
    const buckets = Math.max(1, sums.length);
    if (facts === undefined || !isBucketCount(buckets)) throw failure(gateway, 'its reply is malformed');
    const own = sums.length === 0 ? [] : this.#digests.sums(buckets);
    const differing = sums.flatMap((each, bucket) => (each === own[bucket] ? [] : bucket));
    const sent = this.#digests.sum === sum ? reply.changes : null;
    const changes = sent && {
      ...sent,
      gone: sent.gone.filter((key) => this.#digests.get(key) !== undefined),
    };
    return {
      gateway,
      cluster,
      run,
      facts,
      buckets,
      differing,
      changes,
      asOfMs: Math.min(sentMs + freshMs, monoMs()),
    };
  }

  /** Call it before anything of a comparison is written. Any other gateway or run must then read consistently first. */
  use(comparison: Comparison): void {
    this.#used = comparison;
  }

  /** Fetches the first buckets of `queue`, and removes those from it. `gone` has only keys that the copy has. */
  async fetch({ gateway, run, buckets }: Comparison, queue: number[], rowsMax: number): Promise<Fetched> {
    const held: HeldBucket[] = [];
    const listed = new Set<string>();
    while (queue.length > 0 && held.length < heldBucketsMax && listed.size < heldKeysMax) {
      const bucket = queue.shift() as number;
      const rows = [...this.#digests.inBucket(bucket, buckets)];
      held.push({ bucket, keys: rows.map(([key]) => key), hashes: rows.map(([, { hash }]) => hash) });
      for (const [key] of rows) listed.add(key);
    }
    const request: Fetch = {
      kind: 'fetch',
      feed: this.#feed,
      run,
      buckets,
      held,
      rowsMax,
      bytesMax: fetchBytesMax,
    };
    const reply = await this.#call(gateway, request, fetchedSchema, slowCallMsMax);
    const unfinished = held.map(({ bucket }) => bucket).filter((bucket) => reply.unfinished.includes(bucket));
    if (rowsMax > 0 && unfinished.length > 0 && reply.rows.length === 0) {
      throw failure(gateway, 'its reply is malformed');
    }
    const gone = reply.gone.filter((key) => listed.delete(key));
    return { rows: reply.rows.slice(0, rowsMax), gone, leftOut: reply.leftOut, unfinished };
  }

  /** The next comparison goes to the next gateway. */
  moveOn(): void {
    const gateways = this.#ports.gatewaysOf(this.#home);
    const at = gateways.findIndex(({ id }) => id === this.#gatewayId);
    this.#gatewayId = gateways[(at + 1) % gateways.length]?.id ?? '';
  }

  async #call<T>(gateway: HomeGateway, request: Watch | Fetch, reply: Schema<T>, waitMs: number): Promise<T> {
    const result = await this.#ports.call(gateway.id, toBytes(requestSchema, request), waitMs);
    if (!result.ok) throw failure(gateway, result.error);
    return fromBytes(reply, result.body, `reply of ${gateway.name}`);
  }
}

function failure({ name }: HomeGateway, why: string): Error {
  return new Error(`${name}: ${why}`);
}
