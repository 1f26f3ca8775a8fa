import type { Steps } from '../../../src/kernel/steps.ts';
import { checkValue, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { allRows, valueOf } from '../../../src/state/catalog/projections.ts';
import { mergedChecks, nonPassingChecks } from '../../../src/state/catalog/reads.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { must } from '../../../src/kernel/assert.ts';
import { flat } from '../../../src/kernel/flat-text.ts';
import type { Projection, Row, ScannedRow, Snapshot } from '../../../src/state/store.ts';
import type { CheckValue, NodeValue } from '../../../src/state/values.ts';
import { renderCheck, renderNode } from '../../wire/catalog-json.ts';
import { each } from '../../wire/stepped-answer.ts';
import type { Rendered } from './selection.ts';

// The entries of the lists of all nodes and all checks. Each is rendered once, so after a change a list reads only the changed rows.

export type ListedNode = Rendered & Pick<NodeValue, 'meta'>;
export type ListedCheck = Rendered & Pick<CheckValue, 'status' | 'serviceName'>;

/** A check with a longer output is not kept in memory. */
const keptBytesMax = 600;

/** By the projected row, which is the same object until it is written. */
const renderedNodes = new WeakMap<Row, ListedNode & { readonly datacenter: string }>();

/** Undefined stands for a deleted row, here and below. */
export function* listedNodes(view: Snapshot, datacenter: string): Steps<Iterable<ListedNode | undefined>> {
  return each((yield* view.project(allRows(Kind.node))).values(), (row) => {
    if (row.value === null) return undefined;
    let listed = renderedNodes.get(row);
    if (listed?.datacenter !== datacenter) {
      const node = valueOf(row, nodeValue);
      listed = {
        datacenter,
        node: node.node,
        meta: node.meta,
        json: flat(renderNode(node, datacenter, row)),
      };
      renderedNodes.set(row, listed);
    }
    return listed;
  });
}

interface KeyedCheck {
  readonly key: string;
  readonly value: ListedCheck | null;
}

const keptChecks: Projection<KeyedCheck | string, ScannedRow> = {
  name: 'listed-checks',
  kind: Kind.check,
  rows: (view) => view.scanLive(Kind.check),
  map: (row) => {
    if (row.value === null) return undefined;
    return row.value.length > keptBytesMax ? row.key : keyedCheck(row);
  },
};

/** All checks, or at least those of a status, ordered by node and id. */
export function* listedChecks(view: Snapshot, status?: string): Steps<Iterable<ListedCheck | undefined>> {
  const registered =
    status === undefined || status === 'passing'
      ? each((yield* view.project(keptChecks)).values(), (kept) =>
          typeof kept === 'string' ? keyedCheck(must(view.get(Kind.check, kept))) : kept,
        )
      : each(nonPassingChecks(view), keyedCheck);
  const all = mergedChecks(registered, each(view.scan(Kind.memberHealth), keyedCheck));
  return each(all, ({ value }) => value ?? undefined);
}

function keyedCheck(row: ScannedRow): KeyedCheck {
  if (row.value === null) return { key: row.key, value: null };
  const check = checkValue(row);
  const { node, status, serviceName } = check;
  return { key: row.key, value: { node, status, serviceName, json: flat(renderCheck(check, row)) } };
}
