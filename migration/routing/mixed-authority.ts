import { jsonBody, jsonType, type Reply } from '../../compat/wire/http.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import type { Phases } from '../ports/parts.ts';
import { routingOfKey, type KeyRouting, type Side } from './key-routing.ts';

/**
 * Refuses a transaction whose keys are partly Consul's and partly the gateways', and names one of each. `routings`: the routing of each
 * operation.
 */
export function mixedTxn(ops: readonly TxnOp[], routings: readonly KeyRouting[]): Reply {
  const first = routings[0]?.authority;
  const other = first === undefined ? 0 : routings.findIndex(({ authority }) => authority !== first);
  const words = (at: number): string => {
    const op = ops[at];
    const { authority, rules } = routings[at] ?? {};
    const name = op?.kind === 'kv' ? JSON.stringify(op.key) : 'the catalog';
    return authority === undefined ? `${name} by both` : decidedBy(name, rules?.[0], authority);
  };
  const what = mixed('a transaction', words(0), words(other));
  const body = jsonBody({ Results: null, Errors: [{ OpIndex: other, What: what }] }, false);
  return { kind: 'reply', status: 409, body, contentType: jsonType };
}

/** Why a tree cannot be deleted whose keys are decided on both sides. */
export function mixedTree(phases: Phases, prefix: string): string {
  const sideOf = (key: string): Side => routingOfKey(phases, key).authority ?? 'here';
  const own = sideOf(prefix);
  const rule = phases.under(prefix).find((each) => sideOf(each.prefix) !== own);
  const other = rule?.prefix ?? prefix;
  return mixed(
    'the deletion of a tree',
    decidedBy(JSON.stringify(prefix), phases.ofKey(prefix), own),
    decidedBy(JSON.stringify(other), rule, sideOf(other)),
  );
}

function mixed(what: string, first: string, other: string): string {
  return (
    `${what} needs keys that have two owners during the migration: ${first}, and ${other}; it works again once ` +
    'both are on the same side'
  );
}

function decidedBy(name: string, rule: PhaseRule | undefined, side: Side): string {
  const by = side === 'source' ? 'Consul' : 'this fleet';
  return `${name} by ${by}${rule === undefined ? '' : ` (phase ${rule.phase})`}`;
}
