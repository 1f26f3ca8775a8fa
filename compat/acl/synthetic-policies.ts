import type { AclGrants } from '../../src/state/acl/values.ts';
import { nodeIdentityRules, serviceIdentityRules } from './identities.ts';
import type { Rules } from './rules.ts';
import { templates } from './templates.ts';

/** The policy that an identity or a templated policy stands for. */
export interface SyntheticPolicy {
  readonly description: string;
  readonly rules: Rules;
  /** Where it is in force; empty: everywhere. */
  readonly datacenters: readonly string[];
}

/** The synthetic policies of a token and its roles, in that order. An unknown template grants nothing. */
export function syntheticPolicies(all: readonly AclGrants[]): readonly SyntheticPolicy[] {
  const services = mergedServiceIdentities(all.flatMap((each) => each.serviceIdentities));
  const nodes = all.flatMap((each) => each.nodeIdentities);
  const templated = distinctTemplatedPolicies(all.flatMap((each) => each.templatedPolicies));
  return [
    ...services.map(({ name, datacenters }) => ({
      description: `synthetic policy for service identity "${name}"`,
      rules: serviceIdentityRules(name),
      datacenters,
    })),
    ...nodes.map(({ name, datacenter }) => ({
      description: `synthetic policy for node identity "${name}"`,
      rules: nodeIdentityRules(name),
      datacenters: [datacenter],
    })),
    ...templated.flatMap(({ template, name, datacenters }) => {
      const rules = templates.get(template)?.rules(name);
      return rules === undefined
        ? []
        : {
            description: `synthetic policy generated from templated policy: ${template}`,
            rules,
            datacenters,
          };
    }),
  ];
}

/**
 * Each service once, ordered by name. As in Consul the lists of datacenters are joined, so an identity for `dc2` narrows one
 * for all datacenters to `dc2`.
 */
export function mergedServiceIdentities(
  identities: AclGrants['serviceIdentities'],
): AclGrants['serviceIdentities'] {
  return [...Map.groupBy(identities, ({ name }) => name)]
    .map(([name, same]) => ({
      name,
      datacenters: [...new Set(same.flatMap(({ datacenters }) => datacenters))].toSorted(),
    }))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** As in Consul the first link to a template with the same variable counts, whatever datacenters the others name. */
export function distinctTemplatedPolicies(
  links: AclGrants['templatedPolicies'],
): AclGrants['templatedPolicies'] {
  const groups = Map.groupBy(links, ({ template, name }) =>
    templates.get(template)?.isName === undefined ? template : `${template} ${name}`,
  );
  return [...groups.values()].flatMap((same) => same.slice(0, 1));
}

/** Rules as HCL. */
export function rulesText({ named, plain }: Rules): string {
  return [
    ...[...plain].map(([resource, level]) => `${resource} = "${level}"`),
    ...named.map(
      ({ resource, isPrefix, name, level }) =>
        `${resource}${isPrefix ? '_prefix' : ''} ${JSON.stringify(name)} {\n\tpolicy = "${level}"\n}`,
    ),
  ].join('\n');
}
