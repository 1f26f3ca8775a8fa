// Consul's ACLs at the gateways, until `migrate finish` has imported them.
//
// Promise: no step of a migration gives a client a permission that Consul denies.
//
// Mechanism: a gateway reads each token and its policies at Consul (source-tokens.ts), or asks a gateway that can
// (acl-of-peers.ts), and evaluates them itself. Before the gateways serve data, the gate `acl-verdicts` compares their decisions
// with Consul's own (verdict-check.ts).
//
// Rules:
// A1. While a migration has rules, a gateway enforces Consul's ACLs for everything that it serves itself.
// A2. If the stored default policy and Consul's differ, the stricter one applies.
// A3. While Consul does not respond, a token keeps the permissions that were read last, and an unknown token gets an error. So
//     does a token that is known to have changed since. A gateway stands in for Consul's servers, which never apply the down
//     policies `allow` and `deny` to their own tokens.
// A4. While Consul responds, a change of its ACLs outdates the cache (acl-changes.ts).

import {
  callerWith,
  noAccessControl,
  type AccessControl,
  type Resolution,
} from '../../compat/acl/access-control.ts';
import type { AclSettings } from '../../compat/acl/acl-settings.ts';
import { authorizerOf, type DefaultPolicy } from '../../compat/acl/authorizer.ts';
import type { PolicyWarning } from '../../compat/acl/rules.ts';
import { TokenCache, type TokenStore } from '../../compat/acl/token-cache.ts';
import type { SourceAcl } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { isOver } from '../ports/is-over.ts';
import type { Phases } from '../ports/parts.ts';
import { storedDatacenter } from '../consul/cluster/source-traits.ts';
import { AclWatch } from './acl-changes.ts';
import type { AclOrigin } from './acl-origin.ts';
import { OnlyAgentAnswered } from './read-acl.ts';
import { inTime } from '../../src/kernel/clock.ts';

export interface SourceAccessOptions {
  readonly gateway: Pick<GatewayPort, 'datacenter' | 'clock'>;
  readonly phases: Phases;
  readonly origin: AclOrigin;
  /** Whether a gateway that is alive, this one among them, has Consul. Undefined: that is not known yet. */
  readonly hasSource: () => boolean | undefined;
  readonly acl: AclSettings;
}

/** The agent's recovery token. Consul does not know it, and it may use only the routes that explicitly allow it. */
const recovery: Resolution = {
  kind: 'caller',
  caller: {
    ...callerWith(authorizerOf([], 'deny'), ''),
    refusal: { status: 403, message: 'ACL not found' },
    mayRecover: true,
  },
};

/** How long the first requests wait for Consul to confirm a stored setting that lets them in. */
const confirmMsMax = 2000;
/** How often Consul is asked while it contradicts the stored setting, or does not respond. */
const askEveryMs = 15_000;
/** As many as `TokenCache` holds. */
const seenMax = 50_000;

/**
 * Resolves tokens by Consul's ACLs (rule A1).
 *
 * Whether Consul has ACLs, and their default policy, is stored in a replicated register. A register from an old release may hold what the
 * asked agent reported about itself, which may differ from the servers. So a gateway has Consul confirm a stored `off` or
 * `allow`, and applies the stricter of the two (rule A2). While Consul does not respond, the stored value applies, because Consul
 * may have been turned off.
 */
export class SourceAccess implements AccessControl {
  readonly #options: SourceAccessOptions;
  /** What this gateway learned from Consul itself. */
  #found: SourceAcl | undefined;
  #agentHasNoAcls = false;
  #asked: Promise<void> | undefined;
  #askedAtMs = -Infinity;
  /** The wait of the first requests; null: it is over. */
  #confirming: Promise<void> | null | undefined;
  #cache:
    | { readonly acl: SourceAcl; readonly id: string | undefined; readonly tokens: TokenCache }
    | undefined;
  readonly #seen = new Map<string, string>();
  readonly #watch: AclWatch;

  constructor(options: SourceAccessOptions) {
    this.#options = options;
    const { origin, gateway } = options;
    this.#watch = new AclWatch(
      gateway.clock,
      () => origin.indexes(),
      (what) => this.#cache?.tokens.outdate(what),
    );
    const { copies } = origin;
    if (copies !== undefined) copies.onOutdated = (id) => this.#cache?.tokens.expire(id);
  }

  get defaultPolicy(): DefaultPolicy {
    return this.#acl === 'deny' ? 'deny' : 'allow';
  }

  get defaultToken(): string {
    return this.#options.acl.defaultToken;
  }

  /** The accessor ids of the tokens that clients have used at this gateway, by their secrets. */
  get seenTokens(): ReadonlyMap<string, string> {
    return this.#seen;
  }

  /** To be called for a token that Consul does not know any more. */
  forget(secret: string): void {
    this.#seen.delete(secret);
  }

  /** To be called when Consul has acknowledged a change of ACLs. `ids`: see `TokenCache.expire`. */
  changed(ids: readonly string[]): void {
    for (const id of ids) {
      this.#options.origin.copies?.changed(id);
      this.#cache?.tokens.expire(id);
    }
    // The IDs do not cover everything: the legacy API names a token by its secret.
    this.#cache?.tokens.outdate('tokens');
  }

  policyWarnings(): readonly PolicyWarning[] {
    return this.#cache?.tokens.policyWarnings() ?? [];
  }

  resolve(secret: string, queueAs?: string): Resolution | Promise<Resolution> {
    return this.#resolve(secret, this.#cached, queueAs);
  }

  /** Resolves by tokens and policies as they are now. Without a response a token is `unavailable`. */
  uncached(): AccessControl['resolve'] {
    let tokens: TokenCache | undefined;
    return (secret) => this.#resolve(secret, (acl) => (tokens ??= this.#newCache(acl)));
  }

  #resolve(
    secret: string,
    tokensOf: (acl: DefaultPolicy) => TokenCache,
    queueAs?: string,
  ): Resolution | Promise<Resolution> {
    const { phases, acl: settings } = this.#options;
    // A fleet without rules has no data that Consul's ACLs protect. But a gateway that has just joined may not have received the
    // rules yet.
    if (phases.known && phases.rules.length === 0) return noAccessControl.resolve(secret);
    const confirming = this.#confirmStored();
    if (confirming !== undefined) return confirming.then(() => this.#resolve(secret, tokensOf, queueAs));
    const acl = this.#acl;
    if (acl === 'off') return noAccessControl.resolve(secret);
    if (secret !== '' && secret === settings.recoveryToken) return recovery;
    if (acl !== undefined) {
      const checking = this.#watch.untilChecked();
      return (
        checking?.then(() => this.#resolve(secret, tokensOf, queueAs)) ??
        tokensOf(acl).resolve(secret, queueAs)
      );
    }
    if (this.#endedUnenforced) return noAccessControl.resolve(secret);
    return this.#ask().then(
      () => this.#resolve(secret, tokensOf, queueAs),
      (error: Error): Resolution | Promise<Resolution> =>
        this.#stored === undefined
          ? { kind: 'unavailable', message: error.message, standsAlone: true }
          : this.#resolve(secret, tokensOf, queueAs),
    );
  }

  /** Returns what a request has to wait for, if anything. */
  #confirmStored(): Promise<void> | undefined {
    const { gateway, hasSource } = this.#options;
    const stored = this.#stored;
    if (stored === undefined || stored === 'deny' || stored === this.#found) return undefined;
    // After the migration, Consul is asked only once after each start.
    const everyMs = this.#askedAtMs > -Infinity && isOver(this.#options.phases) ? Infinity : askEveryMs;
    if (gateway.clock.monoMs() - this.#askedAtMs >= everyMs && hasSource() !== false) {
      const asked = this.#ask().catch(() => {});
      if (this.#confirming === undefined)
        this.#confirming = inTime(gateway.clock, confirmMsMax, asked).then(
          () => void (this.#confirming = null),
        );
    }
    return this.#confirming ?? undefined;
  }

  #ask(): Promise<void> {
    this.#askedAtMs = this.#options.gateway.clock.monoMs();
    this.#asked ??= this.#options.origin
      .acl()
      .then((found) => void (this.#found = found))
      .catch((error: Error) => {
        this.#agentHasNoAcls ||= error.cause instanceof OnlyAgentAnswered;
        throw error;
      })
      .finally(() => (this.#asked = undefined));
    return this.#asked;
  }

  /** Data of release 0.1 has no setting. The agent's own setting is used until the servers respond. */
  get #stored(): SourceAcl | undefined {
    const { source } = this.#options.phases;
    return source?.acl ?? (source !== undefined && this.#agentHasNoAcls ? 'off' : undefined);
  }

  get #acl(): SourceAcl | undefined {
    const stored = this.#stored;
    const found = this.#found;
    if (stored === undefined || found === undefined) return stored ?? found;
    return stored === 'deny' || found === 'off' ? stored : found;
  }

  /** Whether the stored migration was finished by release 0.1, which enforced no ACLs: Consul may be gone, so nothing is enforced. */
  get #endedUnenforced(): boolean {
    const { phases, hasSource } = this.#options;
    const { rules } = phases;
    return hasSource() === false || (rules.length > 0 && rules.every(({ phase }) => phase === 'final'));
  }

  readonly #cached = (acl: DefaultPolicy): TokenCache => {
    const id = this.#options.phases.source?.id;
    if (this.#cache?.acl !== acl || this.#cache.id !== id)
      this.#cache = { acl, id, tokens: this.#newCache(acl, this.#options.acl.downPolicy === 'async-cache') };
    return this.#cache.tokens;
  };

  /** Rule A3. */
  #newCache(acl: DefaultPolicy, isAsync = false): TokenCache {
    const { gateway, phases, acl: lasting } = this.#options;
    return new TokenCache({
      ...lasting,
      downPolicy: isAsync ? 'async-cache' : 'extend-cache',
      store: this.#notingStore(),
      // Policies are scoped by Consul's name for the datacenter. The stored data of an old fleet may have another.
      datacenter: storedDatacenter(phases.source) ?? gateway.datacenter,
      defaultPolicy: acl,
      monoMs: gateway.clock.monoMs,
      expiryClockMs: () => gateway.clock.fleetMs(),
      sleep: (ms, signal) => gateway.clock.sleep(ms, signal),
    });
  }

  /** Records tokens when they are looked up at Consul, so that requests which hit the cache pay nothing for it. */
  #notingStore(): TokenStore {
    const { tokens } = this.#options.origin;
    return {
      policy: (id) => tokens.policy(id),
      role: (id) => tokens.role(id),
      keyListPolicy: (secret) => tokens.keyListPolicy(secret),
      token: async (secret) => {
        const token = await tokens.token(secret);
        this.#seen.delete(secret);
        if (token !== null) this.#seen.set(secret, token.accessorId);
        const [oldest] = this.#seen.size > seenMax ? this.#seen.keys() : [];
        if (oldest !== undefined) this.#seen.delete(oldest);
        return token;
      },
    };
  }
}
