import { z } from 'zod';
import type { SourceAcl } from '../../src/state/migration/phases.ts';
import type { AgentSettings } from './agent-settings.ts';
import { answerOf, batchesOf, isServed, keysToAsk, keyVerdicts, mayList, unnamed } from './ask-servers.ts';
import { askedResources, namedIn, type NamesByResource } from './named-in-grants.ts';
import type { SourceTokens } from './source-tokens.ts';
import type { Consul } from '../consul/consul.ts';

const plainResources = ['acl', 'keyring', 'operator'] as const;

const verdictForm = z.object({
  resource: z.enum([...askedResources, ...plainResources]),
  /** Empty for a resource without names. */
  name: z.string(),
  /** For keys also `write-prefix`: deleting the tree below the name; and `list`: a request for that tree is served. */
  access: z.enum(['read', 'write', 'write-prefix', 'list']),
  allowed: z.boolean(),
});
export type AclVerdict = z.infer<typeof verdictForm>;
type Question = Omit<AclVerdict, 'allowed'>;

/** What Consul allows one token; null: it does not know the token. */
export const tokenVerdictsForm = z
  .object({
    accessorId: z.string(),
    verdicts: z.array(verdictForm).readonly(),
    /** The asked agent has another default policy than the servers, so some questions about other things than keys stay open. */
    isPartial: z.boolean(),
  })
  .nullable();
export type TokenVerdicts = z.infer<typeof tokenVerdictsForm>;

export interface VerdictSource {
  readonly consul: Consul;
  readonly agent: () => Promise<AgentSettings>;
  readonly tokens: SourceTokens;
}

/** Lists that are tried with each token. Consul logs each one that it refuses. */
const listsMax = 2;

/**
 * Asks Consul what a token may do with everything that its policies name, and with a name that they do not.
 * `secret`: '' sends no token, so that the default token of the asked agent counts, as it does for a client.
 * `acl`: the default policy of the servers.
 */
export async function askVerdicts(
  from: VerdictSource,
  secret: string,
  acl: SourceAcl,
): Promise<TokenVerdicts> {
  const { consul, agent, tokens } = from;
  const grants = await tokens.written(secret);
  if (grants === null) return null;
  const names = namedIn(grants);
  const keys = keysToAsk(names.key);
  const ofKeys = await realReads(consul, secret, keys);
  const told = await authorize(consul, secret, otherQuestions(names, keys));
  // Where no rule applies, the agent responds by its own default. A verdict that differs from that default comes from a rule.
  const { isServer, defaultPolicy = 'allow' } = await agent();
  const isPartial = !isServer && defaultPolicy !== acl;
  const certain = isPartial ? told.filter(({ allowed }) => allowed !== (defaultPolicy === 'allow')) : told;
  return { accessorId: grants.accessorId, verdicts: [...ofKeys, ...certain], isPartial };
}

async function realReads(
  consul: Consul,
  secret: string,
  keys: readonly string[],
): Promise<readonly AclVerdict[]> {
  const questions = keys.flatMap((name) => readAndWrite.map((access) => ({ name, access })));
  const allowed = await keyVerdicts(consul, secret, questions);
  const verdicts = questions.map((each, i): AclVerdict => ({
    resource: 'key',
    ...each,
    allowed: allowed[i] === true,
  }));
  const unwritable = verdicts.filter((each) => each.access === 'write' && !each.allowed);
  for (const { name } of unwritable.slice(0, listsMax)) {
    verdicts.push({ resource: 'key', name, access: 'list', allowed: await mayList(consul, secret, name) });
  }
  if (secret !== '') return verdicts;
  const isOpen = await isServed(consul, secret, `/v1/kv/${unnamed}/get`);
  return [...verdicts, { resource: 'key', name: `${unnamed}/get`, access: 'read', allowed: isOpen }];
}

const readAndWrite = ['read', 'write'] as const;

function otherQuestions(names: NamesByResource, keys: readonly string[]): readonly Question[] {
  const both = (resource: Question['resource'], name: string): readonly Question[] =>
    readAndWrite.map((access) => ({ resource, name, access }));
  return [
    ...askedResources
      .filter((resource) => resource !== 'key')
      .flatMap((resource) => {
        const all = new Set([
          unnamed,
          ...[...names[resource]].flatMap((name) => [name, `${name}${unnamed}`]),
        ]);
        return [...all].flatMap((name) => (name === '' ? [] : both(resource, name)));
      }),
    ...plainResources.flatMap((resource) => both(resource, '')),
    ...keys.map((name): Question => ({ resource: 'key', name, access: 'write-prefix' })),
  ];
}

const authorizedForm = z.array(z.object({ Allow: z.boolean() }));

async function authorize(
  consul: Consul,
  token: string,
  questions: readonly Question[],
): Promise<readonly AclVerdict[]> {
  const verdicts: AclVerdict[] = [];
  for (const batch of batchesOf(questions)) {
    const body = JSON.stringify(
      batch.map(({ resource, name, access }) => ({ Resource: resource, Segment: name, Access: access })),
    );
    const question = { method: 'POST', path: '/v1/internal/acl/authorize', token, body } as const;
    const answer = await answerOf(consul, question, [200, 404, 405]);
    // Before Consul 1.7 there are only the real reads.
    if (answer.status !== 200) return [];
    const told = authorizedForm.length(batch.length).parse(JSON.parse(answer.body.toString()));
    verdicts.push(...batch.map((each, i) => ({ ...each, allowed: told[i]?.Allow === true })));
  }
  return verdicts;
}
