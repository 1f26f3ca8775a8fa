import { z } from 'zod';
import { RulesUnreadable, type TokenStore } from '../../compat/acl/token-cache.ts';
import type { Grants, PolicyRecord, TokenRecord } from '../../compat/acl/token-record.ts';
import { anonymousSecret } from './ask-servers.ts';
import { KeyListPolicy } from './key-list-policy.ts';
import { namedIn, type WrittenGrants } from './named-in-grants.ts';
import type { Consul } from '../consul/consul.ts';

const links = z.array(z.object({ ID: z.string() })).nullish();
const grants = {
  Policies: links,
  ServiceIdentities: z
    .array(z.object({ ServiceName: z.string(), Datacenters: z.array(z.string()).nullish() }))
    .nullish(),
  NodeIdentities: z.array(z.object({ NodeName: z.string(), Datacenter: z.string() })).nullish(),
  TemplatedPolicies: z
    .array(
      z.object({
        TemplateName: z.string(),
        TemplateVariables: z.object({ name: z.string().nullish() }).nullish(),
        Datacenters: z.array(z.string()).nullish(),
      }),
    )
    .nullish(),
};
const roleForm = z.object(grants);
const tokenForm = z.object({
  ...grants,
  AccessorID: z.string(),
  Description: z.string().nullish(),
  AuthMethod: z.string().nullish(),
  Roles: links,
  ExpirationTime: z.string().nullish(),
  Rules: z.string().nullish(),
});
const identitiesForm = z.object({
  ServiceIdentities: z.unknown().optional(),
  NodeIdentities: z.unknown().optional(),
  TemplatedPolicies: z.unknown().optional(),
});
const policyForm = z.object({
  ID: z.string(),
  Name: z.string().optional(),
  Rules: z.string(),
  Datacenters: z.array(z.string()).nullish(),
});

const lacksRead = 'the migration token lacks acl:read at Consul';
const isUnknown = 'Consul does not know the migration token';

/** A permission that the migration token lacks at Consul; `message` names it. */
export class MissingRight extends RulesUnreadable {
  override readonly name = 'MissingRight';

  /** From the message of a failed call to another gateway. */
  static namedIn(message: string): MissingRight | undefined {
    const cause = [lacksRead, isUnknown].find((each) => message.includes(each));
    return cause === undefined ? undefined : new MissingRight(cause);
  }
}

/**
 * Consul's tokens, policies and roles. A token is read with its own secret, which needs no permission; what it links to is
 * read with the migration token, which needs `acl:read`.
 */
export class SourceTokens implements TokenStore {
  readonly #consul: Pick<Consul, 'ask' | 'token'>;
  readonly #keyListPolicy: KeyListPolicy;

  constructor(consul: Pick<Consul, 'ask' | 'token'>) {
    this.#consul = consul;
    this.#keyListPolicy = new KeyListPolicy(consul, async (secret) => {
      const written = await this.written(secret);
      return written === null ? new Set() : namedIn(written).key;
    });
  }

  async token(secret: string): Promise<TokenRecord | null> {
    const found = await this.#read('/v1/acl/token/self', secret === '' ? anonymousSecret : secret);
    if (found === null) return null;
    const token = tokenForm.parse(found);
    return {
      ...grantsOf(token),
      accessorId: token.AccessorID,
      description: token.Description || undefined,
      authMethod: token.AuthMethod || undefined,
      roles: idsOf(token.Roles),
      expiresMs: token.ExpirationTime ? Date.parse(token.ExpirationTime) : undefined,
      legacyRules: token.Rules || undefined,
    };
  }

  async policy(id: string): Promise<PolicyRecord | null> {
    const found = await this.entry(`/v1/acl/policy/${id}`);
    if (found === null) return null;
    const policy = policyForm.parse(found);
    return {
      id: policy.ID,
      name: policy.Name ?? policy.ID,
      rules: policy.Rules,
      datacenters: policy.Datacenters ?? [],
    };
  }

  async role(id: string): Promise<Grants | null> {
    const found = await this.entry(`/v1/acl/role/${id}`);
    return found === null ? null : grantsOf(roleForm.parse(found));
  }

  keyListPolicy(secret: string): Promise<boolean> {
    return this.#keyListPolicy.appliesTo(secret === '' ? anonymousSecret : secret);
  }

  /**
   * What a token is granted, as Consul has written it. Null: there is no such token. A request without a token ('') has
   * the asked agent's default token at Consul, and the anonymous token at the gateways, so it gets the grants of both.
   */
  async written(secret: string): Promise<WrittenGrants | null> {
    const secrets = secret === '' ? ['', anonymousSecret] : [secret];
    const read = await Promise.all(secrets.map((each) => this.#read('/v1/acl/token/self', each)));
    const found = read.filter((each) => each !== null);
    const tokens = found.map((each) => tokenForm.parse(each));
    if (tokens[0] === undefined) return null;
    const roleIds = tokens.flatMap(({ Roles }) => idsOf(Roles));
    const roles = await Promise.all(roleIds.map((id) => this.entry(`/v1/acl/role/${id}`)));
    const holders = [...found, ...roles.filter((each) => each !== null)];
    const policyIds = new Set(holders.flatMap((each) => idsOf(roleForm.parse(each).Policies)));
    const policies = await Promise.all([...policyIds].map((id) => this.policy(id)));
    return {
      accessorId: tokens[0].AccessorID,
      rules: [
        ...tokens.flatMap(({ Rules }) => Rules ?? []),
        ...policies.flatMap((each) => each?.rules ?? []),
      ],
      identities: holders.map((each) => identitiesForm.parse(each)),
    };
  }

  /** Reads with the migration token. Null: Consul has no such entry. */
  async entry(path: string): Promise<unknown> {
    try {
      const found = await this.#read(path, this.#consul.token);
      // Older versions say the same of a missing policy and of an unknown token.
      if (found !== null || (await this.token(this.#consul.token)) !== null) return found;
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      throw new MissingRight(lacksRead);
    }
    throw new MissingRight(isUnknown);
  }

  /** Null: Consul says that there is no such thing. Its versions say so in two ways. */
  async #read(path: string, token: string): Promise<unknown> {
    const answer = await this.#consul.ask({ method: 'GET', path, token });
    if (answer.kind !== 'answer') throw new Error(answer.why);
    const text = answer.body.toString('utf8');
    if (answer.status === 200) return JSON.parse(text);
    if (answer.status === 404 || text.includes('ACL not found')) return null;
    if (answer.status === 401) throw new Error(agentWithoutAcls);
    if (answer.status === 403) throw new Refused(text);
    throw new Error(`Consul responds to ${path} with ${answer.status}: ${text.slice(0, 200)}`);
  }
}

const agentWithoutAcls =
  "the Consul agent in migration.source has ACLs disabled while the fleet enforces those of Consul's servers, so it cannot " +
  'look up tokens: name a server, or an agent with acl.enabled';

class Refused extends Error {
  override readonly name = 'Refused';
}

function grantsOf(found: z.infer<typeof roleForm>): Grants {
  return {
    policies: idsOf(found.Policies),
    serviceIdentities: (found.ServiceIdentities ?? []).map((each) => ({
      name: each.ServiceName,
      datacenters: each.Datacenters ?? [],
    })),
    nodeIdentities: (found.NodeIdentities ?? []).map((each) => ({
      name: each.NodeName,
      datacenter: each.Datacenter,
    })),
    templatedPolicies: (found.TemplatedPolicies ?? []).map((each) => ({
      template: each.TemplateName,
      name: each.TemplateVariables?.name ?? '',
      datacenters: each.Datacenters ?? [],
    })),
  };
}

function idsOf(given: z.infer<typeof links>): readonly string[] {
  return (given ?? []).map(({ ID }) => ID);
}
