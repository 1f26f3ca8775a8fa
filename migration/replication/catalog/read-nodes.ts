import { atOnce } from '../../../src/kernel/steps.ts';
import { getNode, livePartsOfNode } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row, RowView } from '../../../src/state/store.ts';
import { inParallel } from '../in-parallel.ts';
import type { ReplicationDeps } from '../deps.ts';
import { provenIndex } from '../follow/part.ts';
import type { CatalogItem, CatalogList, ReplicationReader } from '../reader/replication-reader.ts';
import { agreeOnCatalog, hidesSilently, type CatalogDifference } from '../rules/catalog-decision.ts';
import {
  listedOf,
  nameOfItem,
  nameOfRow,
  rowNamed,
  storedOf,
  versioned,
  type EntryName,
} from './catalog-entries.ts';
import { copiedEntries } from './copied-entries.ts';
import { hiddenRows } from './hidden-entries.ts';

export interface NodeReadOptions {
  readonly deps: ReplicationDeps;
  readonly reader: ReplicationReader;
  readonly timeline: number;
  readonly term: number;
  readonly signal: AbortSignal;
}

/** A row that Consul did not have at `index`. */
export interface Deletion {
  readonly row: Row;
  readonly index: number;
}

/** How one node at Consul differs from this replica. */
export interface NodeDifference {
  /** All that Consul has on the node. */
  readonly items: readonly CatalogItem[];
  readonly upserts: readonly CatalogItem[];
  /** Checks come before instances, and those before the node. */
  readonly deletes: readonly Deletion[];
  /** Entries that two readings lacked, and that Consul may only hide. */
  readonly withheld: readonly EntryName[];
}

const nothing: CatalogDifference = { upserts: [], unchanged: [], kept: [], absent: [], suspects: [] };
/** A node that loses another entry between any two readings is left to the next look. */
const readingsMax = 4;

/**
 * Compares whole nodes with Consul, by the rule "read twice, then agree" of ../rules/catalog-decision.ts. Only its node tells what
 * has become of an entry that a list lacks: a check may have recovered, and an instance may have moved to another service.
 */
export async function readNodes(
  nodes: readonly string[],
  options: NodeReadOptions,
): Promise<readonly NodeDifference[]> {
  const found: NodeDifference[] = [];
  let open = new Map(nodes.map((node) => [node, nothing]));
  for (let reading = 1; open.size > 0; reading++) {
    const again = new Map<string, CatalogDifference>();
    for (const { node, difference, isAgreed, result } of await readOnce(open, options)) {
      if (isAgreed || reading === readingsMax) found.push(result);
      else again.set(node, difference);
    }
    open = again;
  }
  return found;
}

interface NodeVerdict {
  readonly node: string;
  readonly difference: CatalogDifference;
  /** The reading lacks and contradicts nothing that the one before it did not. */
  readonly isAgreed: boolean;
  readonly result: NodeDifference;
}

/** `earlier`: by node, what its previous reading has found. */
async function readOnce(
  earlier: ReadonlyMap<string, CatalogDifference>,
  { deps, reader, timeline, term, signal }: NodeReadOptions,
): Promise<readonly NodeVerdict[]> {
  const { view } = deps.gateway;
  const rowsNamed = (names: readonly EntryName[]): Row[] =>
    names.flatMap((name) => rowNamed(view, name) ?? []);
  // These rows are read before Consul, so that its responses cannot be older and may judge them.
  const doubted = rowsNamed(
    [...earlier.values()].flatMap(({ absent, suspects }) => [...absent, ...suspects]),
  );
  const before = new Map(doubted.map((row) => [nameOfRow(row), row]));
  const storedRow = (name: EntryName): Row | undefined => before.get(name) ?? rowNamed(view, name);
  const findHidden = async (): Promise<readonly Row[]> =>
    hidesSilently(deps.source())
      ? hiddenRows(
          reader,
          doubted.filter(({ value }) => value !== null),
          signal,
        )
      : [];
  // Permissions are checked before and after the reading, to show that the token had them during it.
  const hiddenBefore = await findHidden();
  const index = doubted.length === 0 ? null : await catalogIndex(reader, signal);
  const readings: (CatalogList & { node: string })[] = [];
  await inParallel([...earlier.keys()], async (node) => {
    signal.throwIfAborted();
    const reading = await reader.node(node);
    provenIndex(reading.meta, `the node ${node}`);
    readings.push({ ...reading, node });
  });
  const hidden = new Set([...hiddenBefore, ...(await findHidden())].map(nameOfRow));

  const verdicts: NodeVerdict[] = [];
  const copied = copiedEntries(deps.gateway);
  await inParallel(
    readings,
    async ({ node, items: all, meta }) => {
      if (!copied.hasNode(node)) return;
      const first = earlier.get(node) ?? nothing;
      const items = new Map(
        all
          .filter(copied.has)
          .map((item) => [nameOfItem(item), versioned(item, meta, storedRow, { term, timeline })]),
      );
      const rows = new Map<EntryName, Row>();
      for (const row of [...liveRowsOf(view, node), ...rowsNamed([...items.keys()])]) {
        const name = nameOfRow(row);
        rows.set(name, before.get(name) ?? row);
      }
      const stored = [...rows.values()].map((row) => storedOf(row, term));
      const second = {
        items: [...items.values()].map(listedOf),
        index: meta.filtered ? null : index,
        hidden,
      };
      const decision = atOnce(agreeOnCatalog(timeline, term, stored, first, second));
      if (decision.kind === 'fork') {
        await deps.fork(timeline, decision.evidence);
        throw new Error("Consul's history was replaced");
      }
      const { difference, tombstones } = decision;
      const [missed, deleted] = [new Set(first.absent), new Set(tombstones.map(({ key }) => key))];
      verdicts.push({
        node,
        difference,
        isAgreed: difference.suspects.length === 0 && difference.absent.every((name) => missed.has(name)),
        result: {
          items: [...items.values()],
          upserts: difference.upserts.flatMap((name) => items.get(name) ?? []),
          deletes: tombstones.map(({ key, stamp }) => ({ row: rows.get(key) as Row, index: stamp })),
          withheld: difference.absent.filter((name) => missed.has(name) && !deleted.has(name)),
        },
      });
    },
    1,
  );
  return verdicts;
}

/** Checks come before instances, and those before the node. */
export function liveRowsOf(view: RowView, node: string): readonly Row[] {
  const own = getNode(view, node);
  const parts = [...livePartsOfNode(view, Kind.check, node), ...livePartsOfNode(view, Kind.service, node)];
  return [...parts.filter(({ value }) => value !== null), ...(own === undefined ? [] : [own])];
}

/** Whatever is registered later has a higher index. */
export async function catalogIndex(reader: ReplicationReader, signal: AbortSignal): Promise<number> {
  const metas = await Promise.all([
    reader.indexOf('instances', { signal }),
    reader.indexOf('checks', { signal }),
  ]);
  return Math.max(...metas.map((meta) => provenIndex(meta, 'the catalog')));
}
