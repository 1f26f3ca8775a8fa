import { count, plural } from '../../../compat/cli/terminal/format.ts';
import type { LeafState } from './leaf-state.ts';

// Consul may respond and still leave out keys. Such keys are not deleted at the gateways, and no gate counts the copy as complete
// until an operator has checked.

/** Why the copy of some leaves may differ from Consul. Undefined: it does not. */
export function uncertaintyOf(leaves: readonly LeafState[]): string | undefined {
  const unjudged = leaves.find((leaf) => leaf.absenceIgnored !== null);
  if (unjudged?.absenceIgnored === 'filtered-by-acl')
    return `Consul hides keys under ${unjudged.name} from the token of this gateway: give it permission to read them`;
  if (unjudged !== undefined)
    return `Consul responds about ${unjudged.name} without a leader, or without an index`;
  const unproved = leaves.filter((leaf) => leaf.unproved > 0);
  if (unproved.length > 0) {
    return (
      `${plural(sum(unproved, 'unproved'), 'key')} under ${where(unproved)} cannot be read at Consul any more, and ` +
      'are not known to be deleted: does the token of this gateway have permission to read them?'
    );
  }
  const forbidden = leaves.filter((leaf) => leaf.forbidden > 0);
  if (forbidden.length === 0) return undefined;
  return (
    `${plural(sum(forbidden, 'forbidden'), 'key')} under ${where(forbidden)} are gone at Consul, and were kept at ` +
    'the gateways by an operator: write them at Consul again, or delete them ("grapevine migrate breaker PREFIX allow")'
  );
}

function sum(leaves: readonly LeafState[], what: 'unproved' | 'forbidden'): number {
  return leaves.reduce((all, leaf) => all + leaf[what], 0);
}

function where(leaves: readonly LeafState[]): string {
  const [first] = leaves;
  const more = leaves.length === 1 ? '' : ` and ${count(leaves.length - 1)} more places`;
  return `${first?.name ?? ''}${more}`;
}
