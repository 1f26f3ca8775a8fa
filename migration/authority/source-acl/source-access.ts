import {
  callerWith,
  noAccessControl,
  type AccessControl,
  type Resolution,
} from '../../../compat/acl/access-control.ts';
import type { AclSettings } from '../../../compat/acl/acl-settings.ts';
import { authorizerOf, type DefaultPolicy } from '../../../compat/acl/authorizer.ts';
import { TokenCache } from '../../../compat/acl/token-cache.ts';
import type { SourceAcl } from '../../../src/state/migration/phases.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Phases } from '../../ports/parts.ts';
import type { AclOrigin } from './acl-origin.ts';

export interface SourceAccessOptions {
  readonly gateway: Pick<GatewayPort, 'datacenter' | 'monoMs' | 'clock'>;
  readonly phases: Phases;
  readonly origin: AclOrigin;
  /** Whether a gateway that lives, this one among them, has the source. Undefined: that is not known yet. */
  readonly hasSource: () => boolean | undefined;
  readonly acl: AclSettings;
}

/** Of the agent's recovery token: the source does not know it, and it may order only what its routes say. */
const recovery: Resolution = {
  kind: 'caller',
  caller: {
    ...callerWith(authorizerOf([], 'deny'), ''),
    refusal: { status: 403, message: 'ACL not found' },
    mayRecover: true,
  },
};

/**
 * What the source's ACLs allow a token. While a migration has rules, a gateway enforces them for everything that it answers
 * itself, so no step gives a client rights that the source denies. Whether the source has ACLs is in the register of the
 * source, for the whole fleet.
 */
export class SourceAccess implements AccessControl {
  readonly #options: SourceAccessOptions;
  /** What this gateway learned from the source; it counts until the register says it. */
  #found: SourceAcl | undefined;
  #asked: Promise<void> | undefined;
  #cache: { readonly acl: SourceAcl; readonly tokens: TokenCache } | undefined;

  constructor(options: SourceAccessOptions) {
    this.#options = options;
  }

  get defaultPolicy(): DefaultPolicy {
    return this.#acl === 'deny' ? 'deny' : 'allow';
  }

  get defaultToken(): string {
    return this.#options.acl.defaultToken;
  }

  resolve(secret: string): Resolution | Promise<Resolution> {
    const { phases, origin, acl: settings } = this.#options;
    // A fleet without rules has nothing that the source could protect. One that just joined may not have heard of them.
    if (phases.known && phases.rules.length === 0) return noAccessControl.resolve(secret);
    const acl = this.#acl;
    if (acl === 'off') return noAccessControl.resolve(secret);
    if (secret !== '' && secret === settings.recoveryToken) return recovery;
    if (acl !== undefined) return this.#tokensOf(acl).resolve(secret);
    if (this.#endedUnenforced) return noAccessControl.resolve(secret);
    this.#asked ??= origin
      .acl()
      .then((found) => void (this.#found = found))
      .finally(() => (this.#asked = undefined));
    return this.#asked.then(
      () => this.resolve(secret),
      (error: Error): Resolution => ({ kind: 'unavailable', message: error.message }),
    );
  }

  get #acl(): SourceAcl | undefined {
    return this.#options.phases.source?.acl ?? this.#found;
  }

  /** Whether an older version, which enforced no ACLs, ended the migration: the source may be gone, so nothing is enforced. */
  get #endedUnenforced(): boolean {
    const { phases, hasSource } = this.#options;
    const { rules } = phases;
    return hasSource() === false || (rules.length > 0 && rules.every(({ phase }) => phase === 'final'));
  }

  #tokensOf(acl: Exclude<SourceAcl, 'off'>): TokenCache {
    if (this.#cache?.acl === acl) return this.#cache.tokens;
    const { gateway, origin, acl: lasting } = this.#options;
    const tokens = new TokenCache({
      ...lasting,
      store: origin.tokens,
      datacenter: gateway.datacenter,
      defaultPolicy: acl,
      monoMs: gateway.monoMs,
      nowMs: () => gateway.clock.now(),
      sleep: (ms, signal) => gateway.clock.sleep(ms, signal),
    });
    this.#cache = { acl, tokens };
    return tokens;
  }
}
