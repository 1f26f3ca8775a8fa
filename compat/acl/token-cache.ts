import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { LRUCache } from 'lru-cache';
import type { AclSettings } from './acl-settings.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { flat } from '../../src/kernel/flat-text.ts';
import { callerWith, type Resolution } from './access-control.ts';
import { authorizerOf } from './authorizer.ts';
import { NewTokens } from './new-tokens.ts';
import { policyWarning, type PolicyWarning } from './rules.ts';
import {
  anonymousAccessorId,
  permissionsOf,
  type Grants,
  type PolicyRecord,
  type Scene,
  type TokenRecord,
} from './token-record.ts';

/** Where tokens, policies and roles are kept. Each read returns null for what does not exist, and rejects without a response. */
export interface TokenStore {
  /** Asks with the secret itself, which needs no permission. '': the anonymous token. */
  token(secret: string): Promise<TokenRecord | null>;
  policy(id: string): Promise<PolicyRecord | null>;
  role(id: string): Promise<Grants | null>;
  /** Whether this token needs the permission `list` on a prefix to list its keys there. */
  keyListPolicy(secret: string): Promise<boolean>;
}

/**
 * A gateway is reachable, but cannot tell what a token may do. One of Consul's servers would know that without a leader, so the
 * down policies `allow` and `deny` do not apply.
 */
export class TokenUndecided extends Error {}

/** The store responds, but does not show policies. What a token could do before may have changed, so no down policy applies. */
export class RulesUnreadable extends Error {}

type Lifetimes = Pick<AclSettings, 'tokenTtlMs' | 'policyTtlMs' | 'roleTtlMs' | 'downPolicy'>;

export interface TokenCacheOptions extends Scene, Lifetimes {
  /** For a light agent, whose gateway works the permissions out, `token` returns those. */
  readonly store: Omit<TokenStore, 'token'> & {
    token(secret: string): Promise<TokenRecord | Resolution | null>;
  };
  /** Distinct tokens in memory at most; the least recently used one is dropped first. Default: 50,000. */
  readonly tokensMax?: number;
  /** Monotonic milliseconds, for ages. */
  readonly monoMs: () => number;
  /** For the expiry of tokens: the fleet's time at a gateway, and the wall clock at a light agent. */
  readonly expiryClockMs: () => number;
  /** Resolves after this many milliseconds, or when the signal aborts. */
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>;
}

interface Resolved {
  readonly resolution: Resolution;
  /** When the time to live of the first part of it is over: of the token, of a role or of a policy. */
  readonly untilMs: number;
  readonly expiresMs: number | undefined;
  /** The IDs of the token, its roles and its policies, and the name of its auth method. */
  readonly madeOf?: readonly string[];
  readonly token?: TokenRecord;
  /** How often `outdate` had been called when the look-up began. */
  readonly generation: number;
}

/** A token that nobody knows is asked for again after this: it may have been made a moment ago. */
const unknownMs = 1000;

/** How long a request waits for the store where it is known what its token could do last. The value is an estimate. */
const patienceMs = 5000;

const defaultTokensMax = 50_000;
/** Distinct policies, and as many roles. With `max`, the cache would allocate all of its room at once. */
const lastingLimit = { maxSize: 50_000, sizeCalculation: () => 1 };

const notFound: Resolution = { kind: 'refused', message: 'ACL not found' };

/**
 * Tells permissions by asking where tokens are kept, as Consul's client agents do: what was learnt counts for its time to live. Where
 * the store does not respond then, the down policy decides: what is kept by it counts for one more time to live. Requests that
 * come at once with one token ask once.
 */
export class TokenCache {
  readonly #options: TokenCacheOptions;
  readonly #tokens: LRUCache<string, Resolved>;
  readonly #asked = new Map<string, Promise<Resolution>>();
  readonly #newTokens: NewTokens;
  /** For each look-up under way, the IDs that have changed since it began. */
  readonly #changesMeanwhile = new Set<Set<string>>();
  readonly #policies: Lasting<PolicyRecord | null>;
  /** By the id of the policy, as it was read last. */
  readonly #warnings = new LRUCache<string, PolicyWarning>(lastingLimit);
  readonly #roles: Lasting<Grants | null>;
  /** The store did not respond to the last request in time. A caller with cached permissions does not wait for it. */
  #isSilent = false;
  #generation = 0;
  /** The latest generation that began with a change of roles or policies. */
  #rulesGeneration = 0;

  constructor(options: TokenCacheOptions) {
    this.#options = options;
    this.#tokens = new LRUCache({ maxSize: options.tokensMax ?? defaultTokensMax, sizeCalculation: () => 1 });
    const { store, policyTtlMs, roleTtlMs, monoMs } = options;
    this.#newTokens = new NewTokens((secret) => this.#ask(secret), options.sleep);
    this.#policies = new Lasting((id) => this.#readPolicy(id), policyTtlMs, monoMs);
    this.#roles = new Lasting((id) => store.role(id), roleTtlMs, monoMs);
  }

  /** See `AccessControl.resolve`. */
  resolve(secret: string, queueAs?: string): Resolution | Promise<Resolution> {
    const { monoMs, expiryClockMs, downPolicy } = this.#options;
    const existing = this.#tokens.get(keyOf(secret));
    if (existing === undefined || this.#newTokens.has(secret))
      return this.#newTokens.resolve(secret, queueAs);
    // Expiry counts at once, whether the store responds or not.
    if (existing.expiresMs !== undefined && existing.expiresMs <= expiryClockMs()) return notFound;
    const isOutdated = existing.generation < this.#generation;
    if (!isOutdated && monoMs() < existing.untilMs) return existing.resolution;
    const policy = isOutdated && downPolicy === 'async-cache' ? 'extend-cache' : downPolicy;
    const asked = this.#ask(secret, policy === 'extend-cache');
    const waits = policy !== 'async-cache' && !(policy === 'extend-cache' && this.#isSilent);
    return waits ? asked : existing.resolution;
  }

  /** To be called when a token, role or policy has changed. What was known of it no longer counts, even while the store is down. */
  expire(id: string): void {
    this.#policies.expire(id);
    this.#roles.expire(id);
    for (const changes of this.#changesMeanwhile) changes.add(id);
    for (const [key, existing] of [...this.#tokens])
      if (existing.madeOf?.includes(id) === true) this.#tokens.delete(key);
  }

  /** To be called when any token, or anything at all, may have changed. What was known of it counts only while the store is down. */
  outdate(what: 'tokens' | 'all'): void {
    this.#generation += 1;
    this.#isSilent = false;
    this.#asked.clear();
    if (what === 'tokens') return;
    this.#rulesGeneration = this.#generation;
    this.#policies.clear();
    this.#roles.clear();
  }

  policyWarnings(): readonly PolicyWarning[] {
    return [...this.#warnings.values()].toReversed();
  }

  async #readPolicy(id: string): Promise<PolicyRecord | null> {
    const policy = await this.#options.store.policy(id);
    const warning =
      policy === null ? undefined : policyWarning({ name: policy.name ?? id, rules: policy.rules });
    if (warning === undefined) this.#warnings.delete(id);
    else this.#warnings.set(id, warning);
    return policy;
  }

  /** `isImpatient`: the last result is returned if the store takes too long. Its response then counts when it comes. */
  #ask(secret: string, isImpatient = false): Promise<Resolution> {
    const under = this.#asked.get(secret);
    if (under !== undefined) return under;
    const done = new AbortController();
    const asked = this.#resolved(secret).finally(() => {
      if (this.#asked.get(secret) === inTime) this.#asked.delete(secret);
      done.abort();
    });
    const inTime: Promise<Resolution> = isImpatient
      ? Promise.race([asked, this.#patience(done.signal, secret)])
      : asked;
    this.#asked.set(secret, inTime);
    return inTime;
  }

  /** Never resolves once the store has responded: its response counts then. */
  #patience(done: AbortSignal, secret: string): Promise<Resolution> {
    return new Promise((resolve) => {
      void this.#options.sleep(patienceMs, done).then(() => {
        if (done.aborted) return;
        this.#isSilent = true;
        const existing = this.#tokens.get(keyOf(secret));
        if (existing !== undefined) resolve(existing.resolution);
      });
    });
  }

  async #resolved(secret: string): Promise<Resolution> {
    const { store, monoMs, tokenTtlMs } = this.#options;
    const atMs = monoMs();
    const generation = this.#generation;
    const changes = new Set<string>();
    this.#changesMeanwhile.add(changes);
    try {
      const token = await store.token(secret);
      this.#isSilent = false;
      if (token === null) {
        this.#keep(secret, {
          resolution: notFound,
          untilMs: atMs + unknownMs,
          expiresMs: undefined,
          generation,
        });
        return notFound;
      }
      if ('kind' in token) {
        const expiresMs = token.kind === 'caller' ? token.caller.expiresMs : undefined;
        if (token.kind === 'unavailable') this.#tokens.delete(keyOf(secret));
        else this.#keep(secret, { resolution: token, untilMs: atMs + tokenTtlMs, expiresMs, generation });
        return token;
      }
      const {
        resolution,
        untilMs,
        madeOf = [],
      } = this.#unchanged(secret, token) ?? (await this.#callerOf(secret, token));
      if (madeOf.some((id) => changes.has(id))) return await this.#resolved(secret);
      if (resolution.kind !== 'unavailable') {
        const first = Math.min(untilMs, atMs + tokenTtlMs);
        this.#keep(secret, {
          resolution,
          untilMs: first,
          expiresMs: token.expiresMs,
          madeOf,
          token,
          generation,
        });
      }
      return resolution;
    } catch (error) {
      if (error instanceof RulesUnreadable) {
        this.#tokens.delete(keyOf(secret));
        return { kind: 'unavailable', message: error.message };
      }
      this.#isSilent = true;
      return this.#whileDown(secret, error);
    } finally {
      this.#changesMeanwhile.delete(changes);
    }
  }

  /** Each login outdates all tokens. Their permissions need not be worked out again for that. */
  #unchanged(secret: string, token: TokenRecord): Resolved | undefined {
    const existing = this.#tokens.get(keyOf(secret));
    if (existing === undefined || existing.generation < this.#rulesGeneration) return undefined;
    return this.#options.monoMs() < existing.untilMs && isDeepStrictEqual(existing.token, token)
      ? existing
      : undefined;
  }

  async #callerOf(secret: string, token: TokenRecord): Promise<Omit<Resolved, 'expiresMs' | 'generation'>> {
    const readRoles = await Promise.all(token.roles.map((id) => this.#roles.get(id)));
    const roles = readRoles.flatMap(({ value }) => value ?? []);
    const ids = new Set([token, ...roles].flatMap(({ policies }) => policies));
    const policies = await Promise.all([...ids].map((id) => this.#policies.get(id)));
    const known = policies.flatMap(({ value }) => (value === null ? [] : [[value.id, value] as const]));
    const keyListPolicy = this.#options.keyListPolicy || (await this.#options.store.keyListPolicy(secret));
    const untilMs = Math.min(...[...readRoles, ...policies].map((each) => each.untilMs));
    const permissions = permissionsOf(token, roles, new Map(known), { ...this.#options, keyListPolicy });
    if (!permissions.ok)
      return { resolution: { kind: 'unavailable', message: permissions.error, isLasting: true }, untilMs };
    const isAnonymous = secret === '' || token.accessorId === anonymousAccessorId;
    const caller = callerWith(
      permissions.value,
      isAnonymous ? '' : token.accessorId,
      token.expiresMs,
      token.description,
    );
    return {
      resolution: { kind: 'caller', caller },
      untilMs,
      madeOf: [token.accessorId, ...token.roles, ...ids, ...(token.authMethod ? [token.authMethod] : [])],
    };
  }

  #whileDown(secret: string, error: unknown): Resolution {
    const { monoMs, tokenTtlMs } = this.#options;
    const downPolicy = error instanceof TokenUndecided ? 'extend-cache' : this.#options.downPolicy;
    const existing = this.#tokens.get(keyOf(secret));
    const keeps = downPolicy === 'extend-cache' || downPolicy === 'async-cache';
    if (keeps && existing !== undefined) {
      if (existing.resolution.kind === 'caller')
        this.#keep(secret, { ...existing, untilMs: monoMs() + tokenTtlMs });
      return existing.resolution;
    }
    if (keeps) return { kind: 'unavailable', message: errorText(error) };
    const permissions = authorizerOf([], downPolicy);
    return { kind: 'caller', caller: callerWith(permissions, '') };
  }

  #keep(secret: string, resolved: Resolved): void {
    const key = flat(keyOf(secret));
    if (resolved.generation >= (this.#tokens.peek(key)?.generation ?? 0)) this.#tokens.set(key, resolved);
  }
}

/** Anybody can send a token as long as the headers may be, so a long one is kept by its digest. Secrets are UUIDs. */
function keyOf(secret: string): string {
  return secret.length < 64 ? secret : createHash('sha256').update(secret).digest('hex');
}

interface Dated<T> {
  readonly value: T;
  readonly untilMs: number;
}

/** Things by id that are read again when they are too old. An entry that cannot be read again is kept as it was. */
class Lasting<T> {
  readonly #read: (id: string) => Promise<T>;
  readonly #ttlMs: number;
  readonly #monoMs: () => number;
  readonly #cached = new LRUCache<string, Dated<T>>(lastingLimit);
  /** A thousand tokens that arrive together may all link to one policy. */
  readonly #reading = new Map<string, Promise<Dated<T>>>();

  constructor(read: (id: string) => Promise<T>, ttlMs: number, monoMs: () => number) {
    this.#read = read;
    this.#ttlMs = ttlMs;
    this.#monoMs = monoMs;
  }

  expire(id: string): void {
    this.#cached.delete(id);
    this.#reading.delete(id);
  }

  clear(): void {
    this.#cached.clear();
    this.#reading.clear();
  }

  async get(id: string): Promise<Dated<T>> {
    const existing = this.#cached.get(id);
    const atMs = this.#monoMs();
    if (existing !== undefined && atMs < existing.untilMs) return existing;
    const underWay = this.#reading.get(id);
    if (underWay !== undefined) return underWay;
    const reading = this.#read(id).then((value) => ({ value, untilMs: atMs + this.#ttlMs }));
    this.#reading.set(id, reading);
    try {
      const read = await reading;
      if (this.#reading.get(id) === reading) this.#cached.set(id, read);
      return read;
    } finally {
      if (this.#reading.get(id) === reading) this.#reading.delete(id);
    }
  }
}
