import { flat } from '../../src/kernel/flat-text.ts';
import { aclKey, findAcl, getAcl, isOver, listAcl, anonymousSecret } from '../../src/state/acl/values.ts';
import {
  anonymousTokenId,
  wasTokenDeleted,
  type AclTable,
  type AclToken,
} from '../../src/state/acl/values.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import { callerWith, type AccessControl, type Resolution } from './access-control.ts';
import type { AgentTokens } from './agent-tokens.ts';
import { authorizerOf, type DefaultPolicy } from './authorizer.ts';
import type { CatchUp } from './catch-up.ts';
import { recoveryRules } from './identities.ts';
import { policyWarning, type PolicyWarning } from './rules.ts';
import type { StaleLimit } from './stale-limit.ts';
import { globalManagementId, permissionsOf, type PolicyRecord, type Scene } from './token-record.ts';

export interface FleetAccessOptions extends Scene {
  readonly view: ReadView;
  readonly nodeName: string;
  readonly tokens: Pick<AgentTokens, 'get'>;
  readonly catchUp: Pick<CatchUp, 'isAlone' | 'round'>;
  /** Undefined: the lists count however long this gateway is cut off. */
  readonly staleLimit?: StaleLimit | undefined;
  /** While the lists are being fetched: resolves when they are here, or after a time limit. Undefined: waiting is no use. */
  readonly untilComplete?: () => Promise<void> | undefined;
  /** For the expiry of tokens. */
  readonly fleetMs: () => number;
}

interface Resolved {
  readonly resolution: Resolution;
  /** 0: never. */
  readonly expiresMs: number;
}

/** Distinct tokens whose permissions are kept; the one that was resolved first goes first. */
const tokensMax = 50_000;

const tokenTopic = topic.aclToken('');

const notFound: Resolution = { kind: 'refused', message: 'ACL not found' };
const notBootstrapped: Resolution = {
  kind: 'refused',
  message:
    'ACL system must be bootstrapped before making any requests that require authorization: ACL not found',
};
export const incompleteText = 'this gateway has not received the access control lists of its fleet yet';
const incomplete: Resolution = { kind: 'unavailable', message: incompleteText };

/**
 * What the fleet's own ACLs allow a token, by this gateway's replica of them: so a gateway that is cut off goes on. What is
 * missing at this gateway may exist elsewhere: before a token is refused, or a policy skipped, this replica catches up with the others.
 * If that fails, the token is `unavailable`. As at Consul's servers, which store the tokens too, `acl.down_policy` does not apply.
 */
export class FleetAccess implements AccessControl {
  readonly #options: FleetAccessOptions;
  readonly #resolved = new Map<string, Resolved>();
  /** The secrets of resolved tokens, by accessor. */
  readonly #secrets = new Map<string, string>();
  #isComplete = false;
  /** Kept until a policy changes. */
  #warnings: readonly PolicyWarning[] | undefined;

  constructor(options: FleetAccessOptions) {
    this.#options = options;
  }

  get defaultPolicy(): DefaultPolicy {
    return this.#options.defaultPolicy;
  }

  get defaultToken(): string {
    return this.#options.tokens.get('default');
  }

  get isComplete(): boolean {
    return this.#isComplete;
  }

  policyWarnings(): readonly PolicyWarning[] {
    this.#warnings ??= listAcl(this.#options.view, 'policy').flatMap(
      ({ value }) => policyWarning(value) ?? [],
    );
    return this.#warnings;
  }

  /** To be called once this replica has received all ACLs that there were when it started; until then no client is served. */
  becameComplete(): void {
    this.#isComplete = true;
  }

  /** To be called with the topics of every commit. */
  touch(touched: ReadonlySet<string>): void {
    if (!touched.has(topic.acl)) return;
    if (touched.has(topic.aclShared)) {
      this.#warnings = undefined;
      this.#resolved.clear();
      this.#secrets.clear();
      return;
    }
    for (const name of touched) {
      if (!name.startsWith(tokenTopic)) continue;
      const accessorId = name.slice(tokenTopic.length);
      const secret = this.#secrets.get(accessorId);
      this.#secrets.delete(accessorId);
      if (secret !== undefined) this.#resolved.delete(secret);
    }
  }

  resolve(given: string): Resolution | Promise<Resolution> {
    const { tokens, catchUp, fleetMs, nodeName, staleLimit } = this.#options;
    const secret = given === '' ? anonymousSecret : given;
    const existing = this.#resolved.get(secret);
    if (existing === undefined && secret === tokens.get('agent_recovery')) {
      const permissions = authorizerOf([recoveryRules(nodeName)], 'deny');
      return {
        kind: 'caller',
        caller: { ...callerWith(permissions, `agent-recovery:${nodeName}`), mayRecover: true },
      };
    }
    if (!this.#isComplete) {
      const later = this.#options.untilComplete?.();
      return later?.then(() => (this.#isComplete ? this.resolve(given) : incomplete)) ?? incomplete;
    }
    // Nobody can revoke the anonymous token.
    const stale = secret === anonymousSecret ? undefined : staleLimit?.problem();
    if (stale !== undefined) return { kind: 'unavailable', message: stale };
    if (existing !== undefined)
      return existing.expiresMs !== 0 && existing.expiresMs <= fleetMs() ? notFound : existing.resolution;
    return (
      this.#look(secret, catchUp.isAlone) ??
      // Where not all gateways respond, what was missing may still have come from those that do.
      catchUp
        .round()
        .then(
          (problem) =>
            this.#look(secret, problem === undefined) ?? { kind: 'unavailable', message: problem ?? '' },
        )
    );
  }

  /** Undefined: something is missing at this gateway that may exist. `isWhole`: what is missing does not exist. */
  #look(secret: string, isWhole: boolean): Resolution | undefined {
    const { view, fleetMs } = this.#options;
    const token =
      secret === anonymousSecret ? getAcl(view, 'token', anonymousTokenId) : findAcl(view, 'token', secret);
    if (token === undefined) {
      const isBootstrapped = getAcl(view, 'bootstrap', '') !== undefined;
      if (secret === anonymousSecret && (isWhole || !isBootstrapped)) return this.#keep(secret, noGrants);
      if (secret !== anonymousSecret && wasTokenDeleted(view, secret)) return notFound;
      if (!isWhole) return undefined;
      return isBootstrapped ? notFound : notBootstrapped;
    }
    if (isOver(view, token.value, fleetMs())) return notFound;
    return this.#keep(secret, token.value, isWhole);
  }

  #keep(secret: string, token: AclToken, isWhole = true): Resolution | undefined {
    const { view } = this.#options;
    const roles = token.roles.map((id) => getAcl(view, 'role', id)?.value);
    if (!isWhole && token.roles.some((id, i) => roles[i] === undefined && this.#mayExist('role', id)))
      return undefined;
    const found = roles.filter((role) => role !== undefined);
    const policies = new Map<string, PolicyRecord>();
    for (const id of new Set([token, ...found].flatMap((grants) => grants.policies))) {
      const policy = getAcl(view, 'policy', id)?.value;
      if (policy !== undefined) policies.set(id, policy);
      else if (!isWhole && this.#mayExist('policy', id)) return undefined;
    }
    const isManagement = token.legacyType === 'management';
    const record = {
      ...token,
      policies: isManagement ? [...token.policies, globalManagementId] : token.policies,
      expiresMs: token.expiresMs === 0 ? undefined : token.expiresMs,
      legacyRules: token.legacyType === 'client' ? token.legacyRules : undefined,
    };
    const permissions = permissionsOf(record, found, policies, this.#options);
    if (!permissions.ok) return { kind: 'unavailable', message: permissions.error };
    const accessorId = secret === anonymousSecret ? '' : token.accessorId;
    const resolution: Resolution = {
      kind: 'caller',
      caller: callerWith(permissions.value, accessorId, record.expiresMs, token.description),
    };
    const key = flat(secret);
    this.#resolved.set(key, { resolution, expiresMs: token.expiresMs });
    this.#secrets.set(token.accessorId, key);
    if (this.#resolved.size > tokensMax) this.#dropOldest();
    return resolution;
  }

  /** Whether something never reached this gateway, rather than deleted. */
  #mayExist(table: AclTable, id: string): boolean {
    return this.#options.view.get(Kind.acl, aclKey(table, id)) === undefined;
  }

  #dropOldest(): void {
    for (const [accessorId, secret] of this.#secrets) {
      this.#secrets.delete(accessorId);
      this.#resolved.delete(secret);
      return;
    }
  }
}

/** The anonymous token before the ACLs are bootstrapped. */
const noGrants: AclToken = {
  accessorId: anonymousTokenId,
  secretId: anonymousSecret,
  description: '',
  policies: [],
  roles: [],
  serviceIdentities: [],
  nodeIdentities: [],
  templatedPolicies: [],
  local: false,
  authMethod: '',
  createTime: '',
  expirationTime: '',
  expiresMs: 0,
  legacyType: '',
  legacyRules: '',
};
