import { createHmac, randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { deflateRaw, inflateRaw } from 'node:zlib';
import { LRUCache } from 'lru-cache';
import type { Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { StoredBody } from '../../wire/http.ts';
import { applyDifference, difference } from './difference.ts';
import { unpooled } from '../../wire/unpooled.ts';
import { flat } from '../../../src/kernel/flat-text.ts';

// A gateway sends a long response as its difference against the last response that the agent got for the same query. It names each
// body by a tag, and the agent sends that tag with its next request. If the gateway does not have that body, the base is empty.
// The gateway evaluates every request as usual, so an agent learns nothing from a difference that its token may not read.

/** Bodies of other lengths are sent as they are. */
export const [versionBytesMin, versionBytesMax] = [4096, 8 * 1024 * 1024];
/** For the bodies that a gateway keeps for all of its agents, and for those of one agent. */
const [sentBytesMax, receivedBytesMax] = [64 * 1024 * 1024, 16 * 1024 * 1024];
/** Estimated memory for an entry besides its bytes. */
const overheadBytes = 512;

/** The first byte of an encoded difference. Short instructions are not worth a turn in the thread pool. */
const [plain, deflated] = [0, 1];
const deflateBytesMin = 1024;
const noBase = Buffer.alloc(0);

export interface Version {
  readonly tag: string;
  readonly bytes: Buffer;
}

/** A gateway's side. Hosts that watch the same list share its bodies, and each difference is computed once. */
export class SentVersions {
  /** Tags are keyed, so that nobody can find out whether a guessed body was sent to somebody else. */
  readonly #key = randomBytes(32);
  readonly #tags = new WeakMap<object, Promise<string>>();
  /** Bodies by their tag, and encoded differences by both tags. */
  readonly #kept = new LRUCache<string, Buffer>({ maxSize: sentBytesMax });
  readonly #making = new Map<string, Promise<Buffer>>();

  /** Returns the tag of the body, and its encoded difference against the body with the tag `base`. */
  async encode(body: Uint8Array | StoredBody, base: string): Promise<Version> {
    const stored = body instanceof Uint8Array ? undefined : body;
    stored?.retain();
    try {
      const from = this.#kept.get(base);
      const tag = await this.#tagOf(body);
      const target = this.#kept.get(tag) ?? this.#keep(tag, await bytesOf(body));
      const pair = `${from === undefined ? '' : base} ${tag}`;
      return { tag, bytes: this.#kept.get(pair) ?? (await this.#make(pair, from ?? noBase, target)) };
    } finally {
      stored?.release();
    }
  }

  #tagOf(body: Uint8Array | StoredBody): Promise<string> {
    const tag =
      this.#tags.get(body) ??
      bytesOf(body).then(async (bytes) => {
        const made = await scheduler.run('naming a response', keyedDigest(this.#key, bytes));
        this.#keep(made, bytes);
        return made;
      });
    this.#tags.set(body, tag);
    return tag;
  }

  #make(pair: string, base: Buffer, target: Buffer): Promise<Buffer> {
    const making =
      this.#making.get(pair) ??
      encoded(base, target)
        .then((bytes) => this.#keep(pair, bytes))
        .finally(() => this.#making.delete(pair));
    this.#making.set(pair, making);
    return making;
  }

  #keep(name: string, given: Buffer): Buffer {
    const bytes = unpooled(given);
    this.#kept.set(flat(name), bytes, { size: bytes.length + overheadBytes });
    return bytes;
  }
}

/** An agent's side: the last long response to each query. */
export class ReceivedVersions {
  readonly #byQuery = new LRUCache<string, Version>({ maxSize: receivedBytesMax });

  baseOf(query: string): Version | undefined {
    return this.#byQuery.get(query);
  }

  /** Returns the whole body. `base`: the version that the request has named. @throws if the difference is malformed */
  async decode(query: string, base: Version | undefined, { tag, bytes }: Version): Promise<Buffer> {
    const instructions =
      bytes[0] === deflated && this.baseOf(query)?.tag !== tag
        ? await promisify(inflateRaw)(bytes.subarray(1), { maxOutputLength: 2 * versionBytesMax })
        : bytes.subarray(1);
    // All watchers of one query share the body that the first of them has made.
    const latest = this.baseOf(query);
    if (latest?.tag === tag) return latest.bytes;
    const whole = unpooled(applyDifference(base?.bytes ?? noBase, instructions, versionBytesMax));
    this.#byQuery.set(
      flat(query),
      { tag, bytes: whole },
      { size: whole.length + 2 * query.length + overheadBytes },
    );
    return whole;
  }
}

async function bytesOf(body: Uint8Array | StoredBody): Promise<Buffer> {
  const bytes = body instanceof Uint8Array ? body : (body.whole() ?? (await buffer(body.chunks())));
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

function* keyedDigest(key: Buffer, bytes: Buffer): Steps<string> {
  const [hmac, stepBytes] = [createHmac('sha256', key), 256 * 1024];
  for (let at = 0; at < bytes.length; at += stepBytes, yield) hmac.update(bytes.subarray(at, at + stepBytes));
  return hmac.digest().toString('base64url', 0, 18);
}

async function encoded(base: Buffer, target: Buffer): Promise<Buffer> {
  const instructions = await scheduler.run('comparing two responses', difference(base, target));
  return instructions.length < deflateBytesMin
    ? Buffer.concat([Buffer.of(plain), instructions])
    : Buffer.concat([Buffer.of(deflated), await promisify(deflateRaw)(instructions, { level: 1 })]);
}
