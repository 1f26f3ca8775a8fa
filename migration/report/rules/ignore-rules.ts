import { createHash } from 'node:crypto';

interface Rule {
  readonly name: string;
  readonly what: string;
}

/** What a comparison leaves out on purpose. Two reports are comparable only where the hashes of their rules are equal. */
export interface IgnoreRules {
  readonly version: number;
  readonly sha256: string;
  readonly names: readonly string[];
}

// The hash covers every text below: a change of wording, too, makes new reports incomparable with old ones.

const ofEntries = [
  { name: 'indexes', what: 'CreateIndex, ModifyIndex, LockIndex: each side numbers its own' },
  { name: 'datacenter', what: 'Datacenter, Namespace, Partition of catalog entries' },
  { name: 'check-output', what: 'Output of checks: free text that changes without meaning' },
  { name: 'check-node-copies', what: 'what a check repeats of its node' },
  {
    name: 'zero-values',
    what: 'null, empty and absent fields are the same, except in Meta and TaggedAddresses',
  },
  { name: 'target-own-node', what: "the gateways' own nodes, services and checks, on both sides" },
  { name: 'source-servers', what: "the service consul of the source's servers, and its checks" },
  {
    name: 'unnameable-nodes',
    // Only a leading or doubled slash still counts. Another text would change the hash, and no earlier report would compare.
    what: 'nodes whose name has a slash, a dot segment or a non-printable character',
  },
] as const;

const ofAnswers = [
  ...ofEntries,
  { name: 'list-order', what: 'the order of catalog and health lists, which Consul does not promise' },
  { name: 'near-order', what: 'the order of ?near= lists: coordinates are not copied' },
  { name: 'gateway-keys', what: 'keys below _gw/, by which gateways fence their writes' },
  { name: 'content-type', what: 'parameters of Content-Type' },
] as const;

export type IgnoreRuleName = (typeof ofAnswers)[number]['name'];

/** `unnameable-keys`: keys that Consul takes no request for. That is no rule: it depends on Consul. */
export type LeftOut = IgnoreRuleName | 'unnameable-keys';

/** For comparisons of all keys and catalog entries. */
export const entryIgnoreRules = hashed(2, ofEntries);

/** For comparisons of the responses that clients get. */
export const answerIgnoreRules = hashed(1, ofAnswers);

function hashed(version: number, rules: readonly Rule[]): IgnoreRules {
  const sha256 = createHash('sha256')
    .update(JSON.stringify([version, rules]))
    .digest('hex');
  return { version, sha256, names: rules.map(({ name }) => name) };
}
