import type { TokenStore } from '../../../compat/acl/token-cache.ts';
import type { SourceAcl } from '../../../src/state/migration/phases.ts';
import type { SourceProxy } from '../../source/proxy/source-proxy.ts';
import { readSourceAcl } from './read-acl.ts';
import { SourceTokens } from './source-tokens.ts';

/** Where a gateway learns the source's ACLs from: the source itself, or another gateway that has it configured. */
export interface AclOrigin {
  readonly tokens: TokenStore;
  /** Rejects without an answer. */
  acl(): Promise<SourceAcl>;
}

/** `token`: the gateways' own at the source. */
export function aclOfSource(proxy: SourceProxy, token: string): AclOrigin {
  return { tokens: new SourceTokens(proxy, token), acl: () => readSourceAcl(proxy, token) };
}
