import { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import { sourceAcls } from '../../src/state/migration/phases.ts';
import type { Peers } from '../fleet/peers.ts';
import type { AclOrigin } from './acl-origin.ts';
import { tokenVerdictsForm } from './consul-verdicts.ts';
import { ask, serve, type CallingGateway, type RequestOf, type ServingGateway } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { maybe } from '../calls/schemas.ts';
import { MissingRight } from './source-tokens.ts';

// A gateway without `migration.source` asks a gateway that has it. The question includes the client's secret, because only the
// secret identifies the token.

const datacenters = z.array(z.string()).readonly();
const grants = {
  policies: z.array(z.string()).readonly(),
  serviceIdentities: z.array(z.object({ name: z.string(), datacenters })).readonly(),
  nodeIdentities: z.array(z.object({ name: z.string(), datacenter: z.string() })).readonly(),
  templatedPolicies: z.array(z.object({ template: z.string(), name: z.string(), datacenters })).readonly(),
};
const roleForm = z.object(grants).nullable();
const tokenForm = z
  .object({
    ...grants,
    accessorId: z.string(),
    description: maybe(z.string()),
    authMethod: maybe(z.string()),
    roles: z.array(z.string()).readonly(),
    expiresMs: maybe(z.number()),
    legacyRules: maybe(z.string()),
  })
  .nullable();
const policyForm = z.object({ id: z.string(), rules: z.string(), datacenters }).nullable();
const indexesForm = z.object({ tokens: z.number(), policies: z.number(), roles: z.number() });

/** Serves Consul's ACLs to gateways that have no `migration.source`. */
export function serveAcl(gateway: ServingGateway, origin: AclOrigin): void {
  const { tokens } = origin;
  serve(gateway, calls.consulAcl, ({ what, id, acl = 'deny' }) => {
    switch (what) {
      case 'acl':
        return origin.acl();
      case 'indexes':
        return origin.indexes();
      case 'token':
        return tokens.token(id);
      case 'policy':
        return tokens.policy(id);
      case 'role':
        return tokens.role(id);
      case 'key-list-policy':
        return tokens.keyListPolicy(id);
      case 'verdicts':
        return origin.verdicts(id, acl);
    }
  });
}

/** Consul's ACLs, as told by the other gateways. */
export function aclOfPeers(gateway: CallingGateway, peers: Pick<Peers, 'list'>): AclOrigin {
  const askAny = async (question: RequestOf<typeof calls.consulAcl>): Promise<unknown> => {
    const able = peers.list().filter(({ member, facts }) => member.alive && facts?.hasSource === true);
    let why = 'no live gateway has migration.source';
    for (const { member } of able) {
      try {
        return await ask(gateway, member.nodeName, calls.consulAcl, question);
      } catch (error) {
        why = errorText(error);
      }
    }
    throw MissingRight.namedIn(why) ?? new Error(why);
  };
  return {
    acl: async () => z.enum(sourceAcls).parse(await askAny({ what: 'acl', id: '' })),
    indexes: async () => indexesForm.parse(await askAny({ what: 'indexes', id: '' })),
    verdicts: async (id, acl) => tokenVerdictsForm.parse(await askAny({ what: 'verdicts', id, acl })),
    tokens: {
      token: async (id) => tokenForm.parse(await askAny({ what: 'token', id })),
      policy: async (id) => policyForm.parse(await askAny({ what: 'policy', id })),
      role: async (id) => roleForm.parse(await askAny({ what: 'role', id })),
      keyListPolicy: async (id) => z.boolean().parse(await askAny({ what: 'key-list-policy', id })),
    },
  };
}

/** Whether another gateway has Consul. Undefined: not every gateway that is alive has told yet. */
export function someoneHasSource(peers: Pick<Peers, 'list'>): boolean | undefined {
  const living = peers.list().filter(({ member }) => member.alive);
  if (living.some(({ facts }) => facts?.hasSource === true)) return true;
  return living.every(({ facts }) => facts !== undefined) ? false : undefined;
}
