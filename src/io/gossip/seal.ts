import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createSecretKey,
  type KeyObject,
  randomBytes,
} from 'node:crypto';
import { crc32 } from 'node:zlib';
import {
  checksumBytes,
  Flag,
  headerBytes,
  packBody,
  parseHeader,
  sessionOf,
  tagBytes,
  unpackBody,
  writeHeader,
  type EnvelopeHeader,
} from '../../wire/envelope.ts';
import { ReplayWindow } from '../../wire/replay-window.ts';
import type { DropReason } from './counters.ts';
import type { Keyring, RingKey } from './keyring.ts';

// Choice of the nonce. A random nonce would add twelve bytes to each packet, and may be used for no more than 2^32
// packets of one key (NIST SP 800-38D, 8.3). A thousand gateways with a hundred packets a second each send as many in
// twelve hours, while a key stays in a keyring for years. Therefore each session has a key of its own, derived from the
// keyring's key and 64 random bits, and the nonce is the session's counter. There is a session for each start of a UDP
// socket and for each direction of a stream. A nonce could repeat under one key only if two sessions drew the same 64
// bits: with ten million sessions of one keyring key the chance of that is 3 in a million.
//
// Replays. The key of a stream depends on the random bits of both sides (`peer`), so a recorded stream cannot be
// replayed to any gateway, not even after a restart. A packet can be replayed to another member, and to its receiver
// once that has forgotten the session (`sessionsMax`, a restart). Messages in packets must therefore tolerate
// duplicates, as they must anyway, and name the member that they are for where it matters. What must happen only once
// goes over a stream.
//
// The key depends on the name of the pool too: pools that share a keyring cannot read each other's packets.

/**
 * Takes the place of the other side's session in packets, and in the first frame of the side that accepted a stream.
 */
const noPeer = Buffer.alloc(8);

/** What all members of a pool have in common. */
export interface SealContext {
  /** Undefined where gossip is not encrypted. */
  readonly keyring: Keyring | undefined;
  /** Name of the pool. */
  readonly pool: string;
}

/** A `KeyObject`: Node takes several times as long to start a cipher with plain bytes. */
function sessionKeyOf(key: RingKey, pool: string, session: Uint8Array, peer: Uint8Array): KeyObject {
  const derived = createHmac('sha256', key.bytes);
  derived.update('grapevine gossip: session 1').update(session).update(peer).update(pool);
  return createSecretKey(derived.digest().subarray(0, key.bytes.length));
}

/** Seals the envelopes of one session. */
export class Sealer {
  readonly session = randomBytes(8);
  /** The other side's session, once it is known. */
  peer: Uint8Array = noPeer;
  readonly #keyring: Keyring | undefined;
  readonly #pool: string;
  readonly #cluster: () => string;
  #counter = 0;
  #derived: { readonly from: RingKey; readonly peer: Uint8Array; readonly key: KeyObject } | undefined;
  readonly #nonce = Buffer.alloc(12);

  constructor({ keyring, pool }: SealContext, cluster: () => string) {
    this.#keyring = keyring;
    this.#pool = pool;
    this.#cluster = cluster;
  }

  /** Returns the parts of one envelope, in order. */
  seal(messages: readonly Uint8Array[], flags = 0): readonly Buffer[] {
    this.#counter++;
    const body = packBody(messages);
    const key = this.#keyring?.verifyOutgoing === true ? this.#keyring.primary : undefined;
    const header = Buffer.allocUnsafe(headerBytes);
    const allFlags = key === undefined ? flags : flags | Flag.sealed;
    writeHeader(header, allFlags, key?.id ?? 0, this.#cluster(), this.session, this.#counter);
    if (key === undefined) {
      const checksum = Buffer.allocUnsafe(checksumBytes);
      checksum.writeUInt32BE(crc32(body, crc32(header)));
      return [header, Buffer.from(body.buffer), checksum];
    }
    const cipher = createCipheriv(key.cipher, this.#keyFor(key), nonceOf(this.#nonce, this.#counter));
    cipher.setAAD(header);
    const sealed = cipher.update(body);
    cipher.final();
    return [header, sealed, cipher.getAuthTag()];
  }

  #keyFor(from: RingKey): KeyObject {
    if (this.#derived?.from !== from || this.#derived.peer !== this.peer) {
      this.#derived = { from, peer: this.peer, key: sessionKeyOf(from, this.#pool, this.session, this.peer) };
    }
    return this.#derived.key;
  }
}

function nonceOf(into: Buffer, counter: number): Buffer {
  into.writeUIntBE(counter, 6, 6);
  return into;
}

export type Opened =
  | {
      readonly kind: 'opened';
      readonly header: EnvelopeHeader;
      readonly session: Uint8Array;
      readonly messages: readonly Uint8Array[];
    }
  | { readonly kind: 'dropped'; readonly reason: DropReason };

function dropped(reason: DropReason): Opened {
  return { kind: 'dropped', reason };
}

interface OpenSession {
  readonly window: ReplayWindow;
  /** Session keys, by the keys of the keyring that this sender has used. */
  readonly keys: Map<RingKey, KeyObject>;
}

export interface OpenerOptions {
  /** Sessions whose counters are remembered. Beyond that, the one that was silent for longest is forgotten. */
  readonly sessionsMax: number;
  /** This gateway's own session, where the sender's keys depend on it (streams). */
  readonly peer?: Uint8Array;
}

/** Opens envelopes from the network. Never throws: for a bad envelope it returns a reason. */
export class Opener {
  readonly #keyring: Keyring | undefined;
  readonly #pool: string;
  readonly #sessionsMax: number;
  #peer: Uint8Array;
  /** Apart from plain sessions, so that a sender without a key cannot use up the counters of one that has it. */
  readonly #sealed = new Map<string, OpenSession>();
  readonly #plain = new Map<string, OpenSession>();
  #latest: OpenSession | undefined;
  readonly #nonce = Buffer.alloc(12);

  constructor({ keyring, pool }: SealContext, { sessionsMax, peer = noPeer }: OpenerOptions) {
    this.#keyring = keyring;
    this.#pool = pool;
    this.#sessionsMax = sessionsMax;
    this.#peer = peer;
  }

  /** From the next envelope on the sender's keys depend on this session. */
  usePeer(peer: Uint8Array): void {
    this.#peer = peer;
    for (const session of this.#sealed.values()) session.keys.clear();
  }

  open(raw: Uint8Array): Opened {
    const header = parseHeader(raw);
    if (typeof header === 'string') return dropped(header);
    return (header.flags & Flag.sealed) === 0 ? this.#openPlain(raw, header) : this.#openSealed(raw, header);
  }

  #openPlain(raw: Uint8Array, header: EnvelopeHeader): Opened {
    if (this.#keyring?.verifyIncoming === true) return dropped('plaintext');
    const end = raw.length - checksumBytes;
    const view = new DataView(raw.buffer, raw.byteOffset, raw.byteLength);
    if (crc32(raw.subarray(0, end)) !== view.getUint32(end)) return dropped('corrupt');
    const session = this.#plain.get(header.session) ?? newSession();
    return this.#admit(this.#plain, session, raw, header, raw.subarray(headerBytes, end));
  }

  #openSealed(raw: Uint8Array, header: EnvelopeHeader): Opened {
    const candidates = this.#keyring?.candidates(header.keyId) ?? [];
    if (candidates.length === 0) return dropped('wrong-key');
    const session = this.#sealed.get(header.session) ?? newSession();
    // A replay is recognised before it costs a decryption.
    if (session.window.has(header.counter)) return dropped('replayed');
    for (const key of candidates) {
      let derived = session.keys.get(key);
      derived ??= sessionKeyOf(key, this.#pool, raw.subarray(12, 20), this.#peer);
      const body = this.#decipher(raw, header.counter, key, derived);
      if (body === undefined) continue;
      this.#keep(session, key, derived);
      return this.#admit(this.#sealed, session, raw, header, body);
    }
    return dropped('unauthentic');
  }

  #decipher(raw: Uint8Array, counter: number, key: RingKey, derived: KeyObject): Buffer | undefined {
    const end = raw.length - tagBytes;
    const decipher = createDecipheriv(key.cipher, derived, nonceOf(this.#nonce, counter), {
      authTagLength: tagBytes,
    });
    decipher.setAAD(raw.subarray(0, headerBytes));
    decipher.setAuthTag(raw.subarray(end));
    const body = decipher.update(raw.subarray(headerBytes, end));
    try {
      decipher.final();
    } catch {
      return undefined;
    }
    return body;
  }

  /** Remembers a session key, and drops those of keys that were removed from the keyring. */
  #keep(session: OpenSession, key: RingKey, derived: KeyObject): void {
    if (session.keys.has(key)) return;
    for (const old of session.keys.keys()) if (this.#keyring?.holds(old) !== true) session.keys.delete(old);
    session.keys.set(key, derived);
  }

  #admit(
    sessions: Map<string, OpenSession>,
    session: OpenSession,
    raw: Uint8Array,
    header: EnvelopeHeader,
    body: Uint8Array,
  ): Opened {
    if (session.window.has(header.counter)) return dropped('replayed');
    session.window.add(header.counter);
    if (session !== this.#latest) {
      this.#latest = session;
      sessions.delete(header.session);
      sessions.set(header.session, session);
      if (sessions.size > this.#sessionsMax) dropOldest(sessions);
    }
    const messages = unpackBody(body);
    if (messages === undefined) return dropped('malformed');
    return { kind: 'opened', header, session: raw.subarray(12, 20), messages };
  }
}

function newSession(): OpenSession {
  return { window: new ReplayWindow(), keys: new Map() };
}

function dropOldest(sessions: Map<string, OpenSession>): void {
  for (const oldest of sessions.keys()) {
    sessions.delete(oldest);
    return;
  }
}

/** Whether an envelope belongs to this session. */
export function isOf(header: EnvelopeHeader, session: Uint8Array): boolean {
  return header.session === sessionOf(session);
}
