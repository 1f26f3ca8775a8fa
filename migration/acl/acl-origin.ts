import type { TokenStore } from '../../compat/acl/token-cache.ts';
import type { SourceAcl } from '../../src/state/migration/phases.ts';
import { readAclIndexes, type AclIndexes } from './acl-changes.ts';
import { keptAgentSettings } from './agent-settings.ts';
import { askVerdicts, type TokenVerdicts } from './consul-verdicts.ts';
import { readSourceAcl } from './read-acl.ts';
import { SourceTokens } from './source-tokens.ts';
import type { Consul } from '../consul/consul.ts';
import { StaleFallback } from './stale-fallback.ts';

/** Where a gateway learns Consul's ACLs from: Consul itself, or another gateway that has it configured. */
export interface AclOrigin {
  readonly tokens: TokenStore;
  /** Set if `tokens` may return the stale copy of one of Consul's servers. */
  readonly copies?: Pick<StaleFallback, 'changed' | 'onOutdated'>;
  /** Rejects without a response. */
  acl(): Promise<SourceAcl>;
  /** Rejects without a response. */
  indexes(): Promise<AclIndexes>;
  /** What Consul itself allows a token: see `askVerdicts`. */
  verdicts(secret: string, acl: SourceAcl): Promise<TokenVerdicts>;
}

/** `addresses`: Consul's addresses, for messages. `staleMsMax`: `acl.max_stale`. */
export function aclOfSource(consul: Consul, addresses: readonly string[] = [], staleMsMax = 0): AclOrigin {
  const copies = new StaleFallback(consul.forClient, staleMsMax);
  const forVerdicts = { consul, agent: keptAgentSettings(consul), tokens: new SourceTokens(consul) };
  return {
    tokens: new SourceTokens(copies),
    copies,
    // This is a gateway's first request to Consul, so a wrong address shows up in this error.
    acl: () =>
      readSourceAcl(consul.forClient).catch((cause: Error) => {
        const where = `migration.source ${addresses.join(', ')}`.trim();
        throw new Error(
          `no Consul responds at ${where} (${cause.message}): check the address and its TLS settings`,
          { cause },
        );
      }),
    indexes: () => readAclIndexes(consul.forClient),
    verdicts: (secret, acl) => askVerdicts(forVerdicts, secret, acl),
  };
}
