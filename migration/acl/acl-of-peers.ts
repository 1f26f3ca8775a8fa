import { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import { sourceAcls } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Peers } from '../fleet/peers.ts';
import type { AclOrigin } from './acl-origin.ts';
import { tokenVerdictsForm } from './consul-verdicts.ts';

// A gateway without `migration.source` asks one that has it, with the secret that the client sent: nothing else tells who that is.

const topic = 'source-acl';
const answerMsMax = 5000;

const questionForm = z.object({
  what: z.enum(['acl', 'token', 'policy', 'role', 'key-list-policy', 'verdicts']),
  /** The secret of a token, or the id of a policy or role; else ''. */
  id: z.string().max(4096),
  acl: z.enum(sourceAcls).optional(),
});
type Question = z.infer<typeof questionForm>;

const datacenters = z.array(z.string()).readonly();
/** MessagePack has null where a field is undefined. */
const maybe = <T extends z.ZodType>(form: T) =>
  form.nullish().transform((value): z.infer<T> | undefined => value ?? undefined);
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
    roles: z.array(z.string()).readonly(),
    expiresMs: maybe(z.number()),
    legacyRules: maybe(z.string()),
  })
  .nullable();
const policyForm = z.object({ id: z.string(), rules: z.string(), datacenters }).nullable();

/** Answers gateways that have no Consul configured. */
export function serveAcl(gateway: Pick<GatewayPort, 'serve'>, origin: AclOrigin): void {
  const { tokens } = origin;
  gateway.serve(topic, async (body) => {
    const { what, id, acl = 'deny' } = questionForm.parse(body);
    switch (what) {
      case 'acl':
        return origin.acl();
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
export function aclOfPeers(gateway: Pick<GatewayPort, 'call'>, peers: Pick<Peers, 'list'>): AclOrigin {
  const ask = async (question: Question): Promise<unknown> => {
    const able = peers.list().filter(({ member, facts }) => member.alive && facts?.hasSource === true);
    let why = 'no live gateway has migration.source';
    for (const { member } of able) {
      try {
        return await gateway.call(member.nodeName, topic, question, answerMsMax);
      } catch (error) {
        why = errorText(error);
      }
    }
    throw new Error(why);
  };
  return {
    acl: async () => z.enum(sourceAcls).parse(await ask({ what: 'acl', id: '' })),
    verdicts: async (id, acl) => tokenVerdictsForm.parse(await ask({ what: 'verdicts', id, acl })),
    tokens: {
      token: async (id) => tokenForm.parse(await ask({ what: 'token', id })),
      policy: async (id) => policyForm.parse(await ask({ what: 'policy', id })),
      role: async (id) => roleForm.parse(await ask({ what: 'role', id })),
      keyListPolicy: async (id) => z.boolean().parse(await ask({ what: 'key-list-policy', id })),
    },
  };
}

/** Whether another gateway has Consul. Undefined: not every gateway that lives has told yet. */
export function someoneHasSource(peers: Pick<Peers, 'list'>): boolean | undefined {
  const living = peers.list().filter(({ member }) => member.alive);
  if (living.some(({ facts }) => facts?.hasSource === true)) return true;
  return living.every(({ facts }) => facts !== undefined) ? false : undefined;
}
