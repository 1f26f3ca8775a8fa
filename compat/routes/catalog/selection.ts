import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { nodeNamed, type IndexMax } from '../../../src/state/catalog/reads.ts';
import { distancesFrom, nearestFirst } from '../../../src/state/catalog/coordinates.ts';
import type { Dependencies } from '../../../src/state/topics.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { RowView } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { compileFilter, type FilterShape, type RowFilter } from '../../filter/filter.ts';
import { indentJson } from '../../wire/go-indent.ts';
import { failure, jsonType, type Answer, type ApiRequest, type Read, type Reply } from '../../wire/http.ts';
import { unansweredHeaders } from '../../wire/query-meta.ts';
import { each, enclosed, readInSteps, type JsonSteps } from '../../wire/stepped-answer.ts';
import { askingNode } from '../asking-node.ts';
import type { RouteContext } from '../context.ts';

type StringMap = Readonly<Record<string, string>> | null;

/** The parameters that narrow, order and shape a read of the catalog. */
export interface Selection {
  /** The part of `Read.key` for these parameters; '' without any. */
  readonly key: string;
  readonly pretty: boolean;
  /** Node from which distances are measured; '' if the response is not sorted. */
  readonly near: string;
  readonly nodeMeta: ReadonlyMap<string, string>;
  /** In lower case; an instance must have all of them. */
  readonly tags: readonly string[];
  /** Decides by a row's JSON whether it is in the response; undefined if all are. */
  readonly keep: RowFilter | undefined;
}

const everything: Selection = {
  key: '',
  pretty: false,
  near: '',
  nodeMeta: new Map(),
  tags: [],
  keep: undefined,
};

const selecting = ['near', 'node-meta', 'tag', 'filter', 'pretty', 'peer', 'sameness-group'] as const;

/** Parses these parameters. `shape`: the fields that the endpoint's filter can use. */
export function parseSelection(
  request: ApiRequest,
  context: RouteContext,
  shape: FilterShape,
): Result<Selection, Reply> {
  const { query } = request;
  // Only these parameters change the result. Reads that differ in others (index, wait, stale) share one.
  if (!selecting.some((name) => query.has(name))) return ok(everything);
  // The entries of this datacenter must not be taken for those of another cluster.
  if (query.get('peer') !== '' || query.get('sameness-group') !== '') {
    return err(failure(501, 'Cluster peering is not supported: name the datacenter with ?dc='));
  }
  const near = query.get('near') === '_agent' ? askingNode(request, context) : query.get('near');
  const nodeMeta = new Map(query.all('node-meta').map(metaPair));
  const tags = query.all('tag').map((tag) => tag.toLowerCase());
  const filter = query.get('filter');
  const pretty = query.has('pretty');
  let keep: RowFilter | undefined;
  if (filter !== '') {
    const compiled = compileFilter(filter, shape);
    if (!compiled.ok) {
      return err({ ...failure(compiled.error.status, compiled.error.text), headers: unansweredHeaders });
    }
    keep = compiled.value;
  }
  return ok({
    key: JSON.stringify([near, [...nodeMeta], tags, filter, pretty]),
    pretty,
    near,
    nodeMeta,
    tags,
    keep,
  });
}

function metaPair(text: string): readonly [string, string] {
  const cut = text.indexOf(':');
  return cut < 0 ? [text, ''] : [text.slice(0, cut), text.slice(cut + 1)];
}

export function matchesMeta({ nodeMeta }: Pick<Selection, 'nodeMeta'>, meta: StringMap): boolean {
  for (const [name, value] of nodeMeta) {
    if (meta === null || !Object.hasOwn(meta, name) || meta[name] !== value) return false;
  }
  return true;
}

/** Whether an instance has all selected tags. Compared without case. */
export function matchesTags(selection: Selection, tags: readonly string[]): boolean {
  if (selection.tags.length === 0) return true;
  const present = new Set(tags.map((tag) => tag.toLowerCase()));
  return selection.tags.every((tag) => present.has(tag));
}

/** Returns whether a node has the selected metadata, and makes the read depend on it. */
export function nodeMatcher(
  view: RowView,
  dependencies: Dependencies,
  index: IndexMax,
  selection: Selection,
): (node: string) => boolean {
  if (selection.nodeMeta.size === 0) return () => true;
  dependencies.add(topic.nodes);
  index.raise(view.tableIndex(Kind.node));
  const known = new Map<string, boolean>();
  return (node) => {
    let matches = known.get(node);
    if (matches === undefined) {
      matches = matchesMeta(selection, nodeNamed(view, node)?.meta ?? null);
      known.set(node, matches);
    }
    return matches;
  };
}

/** A row of a response as JSON, with the name of its node. */
export interface Rendered {
  readonly node: string;
  readonly json: string;
  /** The JSON as a filter reads it. A row that is kept in memory is parsed only for its first filter. */
  parsed?: unknown;
}

/** Applies the filter, and sorts by distance if that was asked for. Undefined stands for a step without a row. */
export function* selected<T extends Rendered>(
  view: RowView,
  dependencies: Dependencies,
  { keep, near }: Selection,
  rows: Iterable<T | undefined>,
): Iterable<T | undefined> {
  const kept = each(rows, (row) =>
    row && keep?.((row.parsed ??= JSON.parse(row.json))) !== false ? row : undefined,
  );
  // A new coordinate does not change the index, so it wakes nobody. But a kept result must be dropped then.
  if (near !== '') dependencies.add(topic.coordinates);
  const distanceOf = near === '' ? undefined : distancesFrom(view, near);
  if (distanceOf === undefined) {
    yield* kept;
    return;
  }
  const measured: { readonly item: T; readonly distance: number }[] = [];
  yield* each(kept, (item) => item && void measured.push({ item, distance: distanceOf(item.node) }));
  yield* nearestFirst(measured);
}

export function listOf(rows: Iterable<Rendered | undefined>): JsonSteps {
  return enclosed(
    '[]',
    each(rows, (row) => row?.json),
  );
}

/** A read about one service or node, of any size. */
export function catalogRead(key: string, pretty: boolean, make: Parameters<typeof readInSteps>[2]): Read {
  return { ...readInSteps(key, pretty, make), effectiveConsistency: true };
}

/** `body` is compact JSON. */
export function jsonAnswer(body: string, pretty: boolean, index: number): Answer {
  return { status: 200, body: pretty ? indentJson(body) : body, contentType: jsonType, index };
}
