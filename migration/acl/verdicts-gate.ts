import { plural } from '../../compat/text/format.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog, type Mark } from '../ports/naming.ts';
import type { VerdictsFact } from './fleet-verdicts.ts';

type Compared = Extract<VerdictsFact, { kind: 'compared' }>;

const shownMax = 5;

/** For a Consul server that has `acl.tokens.default`. */
export const defaultTokenAdvice =
  "The gateways do not use the default token of Consul's server (acl.tokens.default). Clients that sent DNS queries, or requests " +
  'without a token, to that server get only what the anonymous token allows. Give these clients a token, and set acl.tokens.dns. ' +
  'If you copy the default token to the gateways, every client gets it, also those that their Consul agent denies today';

/** The gate `acl-verdicts`: the gateways allow exactly what Consul allows. */
export function judgeVerdicts(fact: VerdictsFact | undefined): GateFinding {
  if (fact === undefined) return { state: 'unknown', detail: 'Consul was not asked' };
  if (fact.kind === 'no-acls') return { state: 'green', detail: 'Consul has no ACLs' };
  if (fact.kind === 'unknown') return { state: 'unknown', detail: `Consul could not be asked: ${fact.why}` };
  const { failures, unchecked } = fact;
  const disagreements = fact.disagreements.filter(({ isHarmless }) => !isHarmless);
  if (disagreements.length > 0) {
    const shown = onePerToken(disagreements).slice(0, shownMax);
    const remedies = [
      ...(disagreements.some(({ isTokenless }) => isTokenless) ? [defaultTokenAdvice] : []),
      'Rewrite the policy in plain HCL, or report the difference. After a change of a policy, a client agent takes 30 s to see it',
    ];
    return {
      state: 'red',
      ...namingCatalog((mark) =>
        [shown.map((each) => disagreementText(each, mark)).join('; '), ...remedies, ...notes(fact)].join(
          '. ',
        ),
      ),
      keys: shown.filter(({ resource }) => resource === 'key').map(({ name }) => name),
      unchecked,
    };
  }
  if (failures.length > 0)
    return { state: 'unknown', detail: `not compared: ${some(failures, '; ')}`, unchecked };
  if (fact.disagreements.length > 0) {
    const warning = `${defaultTokenAdvice}. No HTTP client has asked a gateway for data without a token so far`;
    return { state: 'green', warns: true, detail: [warning, ...notes(fact)].join('. '), unchecked };
  }
  const agreed = `the gateways and Consul agree on ${plural(fact.checked, 'token')}, anonymous requests included`;
  return { state: 'green', detail: [agreed, ...notes(fact)].join('. '), unchecked };
}

/** One wrong rule causes many disagreements at every gateway, so only one is shown for each token. */
function onePerToken(all: Compared['disagreements']): Compared['disagreements'] {
  return all.filter((each, i) => all.findIndex(({ accessorId }) => accessorId === each.accessorId) === i);
}

function disagreementText(found: Compared['disagreements'][number], markName: Mark): string {
  const { accessorId, isTokenless, resource, name, access, consulAllows, refusal, gateway } = found;
  const who = isTokenless ? `requests without a token (at Consul ${accessorId})` : `token ${accessorId}`;
  // Keys are hidden one by one, by the permissions of the reader.
  const mark: Mark = resource === 'key' || name === '' ? (text) => text : markName;
  const what = `${resource}:${access}${name === '' ? '' : ` on ${mark(JSON.stringify(name))}`}`;
  const verdicts = consulAllows ? `Consul allows, ${gateway} denies` : `Consul denies, ${gateway} allows`;
  return `${who}, ${what}: ${verdicts}${refusal === '' ? '' : ` (${mark(refusal)})`}`;
}

function notes({ unchecked, isPartial }: Compared): readonly string[] {
  return [
    unchecked.length > 0 && `Not checked, since no gateway has seen them in use: ${some(unchecked, ', ')}`,
    isPartial &&
      'Only keys were compared in full, since the asked agent may have another default policy than the servers: name ' +
        'a server in migration.source, and give the migration token agent:read',
  ].filter((note) => note !== false);
}

function some(all: readonly string[], separator: string): string {
  const more = all.length > shownMax ? ` and ${all.length - shownMax} more` : '';
  return `${all.slice(0, shownMax).join(separator)}${more}`;
}
