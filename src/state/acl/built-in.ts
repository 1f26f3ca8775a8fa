import { managementPolicyId, readOnlyPolicyId, type AclPolicy } from './values.ts';

/** The policies that every fleet has. They can be renamed and described, and neither deleted nor given other rules. */
export const builtInPolicies: readonly AclPolicy[] = [
  {
    id: managementPolicyId,
    name: 'global-management',
    description: 'Builtin Policy that grants unlimited access',
    rules: rulesOnEverything('write'),
    datacenters: [],
  },
  {
    id: readOnlyPolicyId,
    name: 'builtin/global-read-only',
    description: 'Builtin Policy that grants unlimited read access',
    rules: rulesOnEverything('read'),
    datacenters: [],
  },
];

/** One rule for each resource, as people read it: what such a policy grants does not depend on the text. */
function rulesOnEverything(level: 'read' | 'write'): string {
  const plain = ['acl', 'keyring', 'mesh', 'operator', 'peering'].map((name) => `${name} = "${level}"`);
  const named = ['agent', 'event', 'key', 'node', 'query', 'service', 'session'].map((name) => {
    const intentions = name === 'service' ? `\n\tintentions = "${level}"` : '';
    return `${name}_prefix "" {\n\tpolicy = "${level}"${intentions}\n}`;
  });
  return [...plain, ...named].join('\n');
}
