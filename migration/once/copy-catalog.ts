import { pMapIterable } from 'p-map';
import { errorText } from '../../src/kernel/error-text.ts';
import { atOnce } from '../../src/kernel/steps.ts';
import type { JsonObject, JsonValue } from '../../compat/wire/go-json.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { canonicalCatalogValue, type CatalogKind } from '../consul/rules/canonical.ts';
import { stampOf } from '../consul/rules/check-stamp.ts';
import { digestCatalog } from '../consul/rules/digest.ts';
import {
  absenceIndex,
  compareCatalog,
  hidesSilently,
  type CatalogDifference,
  type CatalogSource,
} from '../replication/rules/catalog-decision.ts';
import type { ForkEvidence } from '../replication/rules/leaf-decision.ts';
import { isNodeNameMirrored } from '../consul/rules/key-rules.ts';
import type { Stored, Listed } from '../replication/rules/stored.ts';
import type { CatalogEntry, NodeReading, ReadMeta } from '../consul/read/consul-reader.ts';
import { storedUnder } from './target.ts';
import { asStored } from './copy-kv.ts';
import { done, type CopyRun, type LeafEnd } from './copy-run.ts';
import {
  byKind,
  catalogKinds,
  planOfOneReading,
  planOfTwoReadings,
  type ByKind,
  type CatalogPlan,
} from '../replication/rules/catalog-plan.ts';

type StoredByKind = Record<CatalogKind, readonly Stored[]>;

type Item = Listed & { readonly created: number; readonly value: JsonObject };

/** What is to be copied of one node. */
type NodeItems = {
  readonly items: Record<CatalogKind, readonly Item[]>;
  /** Keys of entries that Consul has and that are not copied. They do not count as absent. */
  readonly left: Record<CatalogKind, ReadonlySet<string>>;
  readonly index: Record<CatalogKind, number | null>;
};

/** Copies nodes, services and checks, node by node, in the order of their keys at the target. */
export async function copyCatalog(run: CopyRun): Promise<LeafEnd> {
  const { source } = run.options;
  const storedByNode = await storedCatalog(run);
  const first = await source.nodes();
  const names = new Set(first.names.filter((name) => isCopied(run, name)));
  const gone = [...storedByNode.keys()].filter((name) => !names.has(name) && !first.names.includes(name));

  const order = [...names].toSorted((a, b) => compareUtf8(`${a}/`, `${b}/`));
  const startedAt = run.position?.prefix ?? null;
  const todo = order.filter((name) => startedAt === null || compareUtf8(`${name}/`, startedAt) > 0);
  let finished = order.length - todo.length;
  const readNode = async (name: string) => ({ name, reading: await source.node(name) });
  const concurrency = run.options.leavesAhead ?? 4;
  for await (const { name, reading } of pMapIterable(todo, readNode, { concurrency })) {
    if (run.interrupted) return done;
    if (reading.node === null) gone.push(name);
    else {
      const end = await copyNode(run, name, reading, storedByNode.get(name) ?? noneStored());
      if (end.kind === 'fork') return end;
    }
    finished += 1;
    run.settled({ prefix: `${name}/`, tree: true });
    await run.leafDone();
    run.options.onProgress?.({
      phase: 'catalog',
      done: finished,
      total: order.length,
      bytes: run.bytes,
      where: name,
    });
  }
  return deleteGoneNodes(run, gone, first.meta, storedByNode);
}

async function copyNode(
  run: CopyRun,
  name: string,
  reading: NodeReading,
  stored: StoredByKind,
): Promise<LeafEnd> {
  const first = itemsOf(run, name, reading, stored);
  const differences = compareAll(run, stored, first);
  let items = first;
  let plan = planOfOneReading(differences);
  if (plan === undefined) {
    const again = await run.options.source.node(name);
    // The node was removed between the two readings. The next run finds that.
    if (again.node === null) return done;
    items = itemsOf(run, name, again, stored);
    const judged = byKind((kind) => without(stored[kind], items.left[kind]));
    const seen = byKind((kind) => ({ items: items.items[kind], index: items.index[kind] }));
    const agreed = atOnce(planOfTwoReadings(run.timeline, 0, judged, differences, seen));
    if (agreed.kind === 'fork') return agreed;
    plan = agreed.plan;
  }
  await sendDeletes(run, name, [plan], liveIn(stored));
  for (const kind of catalogKinds) await sendUpserts(run, kind, plan[kind].difference, items, stored[kind]);
  for (const kind of catalogKinds) run.counts[kind].skipped += items.left[kind].size;
  noteNode(run, name, items, reading);
  return done;
}

/** Deletes nodes that the target has and Consul's list of nodes lacks, if a second list lacks them, too. */
async function deleteGoneNodes(
  run: CopyRun,
  gone: readonly string[],
  firstMeta: ReadMeta,
  storedByNode: ReadonlyMap<string, StoredByKind>,
): Promise<LeafEnd> {
  const live = gone.filter((name) => liveIn(storedByNode.get(name) ?? noneStored()) > 0);
  if (live.length === 0) return done;
  const second = await run.options.source.nodes();
  const back = new Set(second.names);
  const index = provenIndex(run, firstMeta) === null ? null : provenIndex(run, second.meta);
  const nothing = byKind(() => ({ items: [], index }));
  const plans: ByKind<CatalogPlan>[] = [];
  const evidence: ForkEvidence[] = [];
  for (const name of live) {
    if (back.has(name)) continue;
    const stored = storedByNode.get(name) ?? noneStored();
    const differences = byKind((kind) => atOnce(compareCatalog(run.timeline, 0, stored[kind], [])));
    const agreed = atOnce(planOfTwoReadings(run.timeline, 0, stored, differences, nothing));
    if (agreed.kind === 'fork') evidence.push(...agreed.evidence);
    else plans.push(agreed.plan);
  }
  if (evidence.length > 0) return { kind: 'fork', evidence };
  const total = [...storedByNode.values()].reduce((sum, stored) => sum + liveIn(stored), 0);
  await sendDeletes(run, 'the catalog', plans, total);
  return done;
}

async function sendDeletes(
  run: CopyRun,
  where: string,
  plans: readonly ByKind<CatalogPlan>[],
  live: number,
): Promise<void> {
  const parts = plans.flatMap((plan) => catalogKinds.map((kind) => ({ kind, ...plan[kind] })));
  const deletes = parts.flatMap((part) =>
    part.deletes.map((tombstone) => ({ kind: part.kind, ...tombstone })),
  );
  const absent = parts.flatMap(({ kind, difference }) => difference.absent.map((key) => ({ kind, key })));
  const examples = deletes.slice(0, 5).map(({ kind, key }) => `${kind} ${key}`);
  const goAhead = await run.mayDelete({ where, deletes: deletes.length, live, examples });
  const proved = new Set(deletes.map(({ kind, key }) => `${kind} ${key}`));
  for (const { kind, key } of absent) {
    if (proved.has(`${kind} ${key}`)) continue;
    run.counts[kind].withheld += 1;
    run.notice('delete-unproved', 'withheld', kind, key);
  }
  // Checks go before services, and services before nodes: no reader sees a check without its service.
  for (const { kind, key, stamp } of deletes.toReversed()) {
    if (goAhead) await run.send({ kind, key, stamp, deleted: true }, 'deleted');
    else {
      run.counts[kind].withheld += 1;
      run.notice('delete-withheld', 'withheld', kind, key);
    }
  }
}

async function sendUpserts(
  run: CopyRun,
  kind: CatalogKind,
  difference: CatalogDifference,
  items: NodeItems,
  stored: readonly Stored[],
): Promise<void> {
  const byKey = new Map(items.items[kind].map((item) => [item.key, item]));
  const storedByKey = new Map(stored.map((entry) => [entry.key, entry]));
  // What only one reading contradicts is left for the next run.
  run.counts[kind].unchanged += difference.unchanged.length + difference.suspects.length;
  for (const key of difference.kept) {
    run.counts[kind].kept += 1;
    run.notice('written-here', 'kept', kind, key);
  }
  for (const key of difference.upserts) {
    const item = byKey.get(key);
    if (item === undefined) continue;
    const known = storedByKey.get(key);
    const same = known !== undefined && !known.deleted && known.digest === item.digest;
    const record = { kind, key, stamp: item.stamp, created: item.created, value: item.value };
    await run.send(record, same ? 'unchanged' : 'copied');
  }
}

function itemsOf(run: CopyRun, name: string, reading: NodeReading, stored: StoredByKind): NodeItems {
  const isCopy = ({ term, timeline }: Stored): boolean => term === 0 && timeline === run.timeline;
  const copies = new Map(stored.check.filter(isCopy).map((each) => [each.key, each]));
  const items: Record<CatalogKind, Item[]> = { node: [], service: [], check: [] };
  const left: Record<CatalogKind, Set<string>> = { node: new Set(), service: new Set(), check: new Set() };
  const add = (kind: CatalogKind, key: string, entry: CatalogEntry): void => {
    const value = canonicalCatalogValue(kind, entry.raw);
    const digest = digestCatalog(kind, value);
    const stamp = stampOf(entry, reading.checksMeta, copies.get(key));
    items[kind].push({ key, stamp, created: entry.createIndex, value, digest });
  };
  if (reading.node !== null) add('node', name, reading.node);
  for (const [id, entry] of reading.services) {
    if (isServerService(entry.raw['Service'])) left.service.add(`${name}/${id}`);
    else add('service', `${name}/${id}`, entry);
  }
  for (const [id, entry] of reading.checks) {
    if (isServerService(entry.raw['ServiceName'])) left.check.add(`${name}/${id}`);
    else add('check', `${name}/${id}`, entry);
  }
  const services = provenIndex(run, reading.servicesMeta);
  const checks = provenIndex(run, reading.checksMeta);
  return { items, left, index: { node: services, service: services, check: checks } };
}

function compareAll(
  run: CopyRun,
  stored: StoredByKind,
  items: NodeItems,
): Record<CatalogKind, CatalogDifference> {
  return byKind((kind) =>
    atOnce(compareCatalog(run.timeline, 0, without(stored[kind], items.left[kind]), items.items[kind])),
  );
}

function noteNode(run: CopyRun, name: string, items: NodeItems, reading: NodeReading): void {
  for (const key of items.left.service) run.notice('source-server', 'skipped', 'service', key);
  for (const key of items.left.check) run.notice('source-server', 'skipped', 'check', key);
  for (const item of items.items.service) {
    const meshKind = item.value['Kind'];
    const mesh =
      meshKind !== undefined || item.value['Proxy'] !== undefined || item.value['Connect'] !== undefined;
    if (mesh) run.notice('mesh-service', 'copied', 'service', item.key);
  }
  if (reading.servicesMeta.filtered || reading.checksMeta.filtered) {
    run.notice('filtered-by-acl', 'withheld', 'node', name);
  }
}

/** The index at which entries that the response lacks are absent. Null: the response does not prove that. */
function provenIndex(run: CopyRun, meta: ReadMeta): number | null {
  return hidesSilently(sourceOf(run)) ? null : absenceIndex(meta);
}

function sourceOf({ options }: CopyRun): CatalogSource {
  return { ...options.sourceSelf, tokenGiven: options.tokenGiven };
}

/** The service under which Consul's servers list themselves. */
function isServerService(name: unknown): boolean {
  return name === 'consul';
}

function isCopied(run: CopyRun, name: string): boolean {
  const own = run.gatewayNodes.has(name.toLowerCase());
  // The keys of a target's entries are `node/id`.
  if (!own && isNodeNameMirrored(name) && !name.includes('/')) return true;
  // A resumed run has already counted these nodes.
  if (run.position === null) {
    run.notice(own ? 'gateway-node' : 'odd-node-name', 'skipped', 'node', name);
    run.counts.node.skipped += 1;
  }
  return false;
}

async function storedCatalog(run: CopyRun): Promise<Map<string, StoredByKind>> {
  const { target, sourceId } = run.options;
  const byNode = new Map<string, Record<CatalogKind, Stored[]>>();
  // Only a live migration copies nodes with a slash. Their entries must not be taken for those of another node, and deleted.
  const skipped: string[] = [];
  for (const kind of catalogKinds) {
    for await (const entry of storedUnder(target, { source: sourceId, kind, prefix: '' })) {
      const slash = entry.key.indexOf('/');
      if (kind === 'node' && slash !== -1) skipped.push(`${entry.key}/`);
      if (skipped.some((node) => `${entry.key}/`.startsWith(node))) continue;
      const name = slash === -1 ? entry.key : entry.key.slice(0, slash);
      let stored = byNode.get(name);
      if (stored === undefined) byNode.set(name, (stored = { node: [], service: [], check: [] }));
      stored[kind].push(asStored(entry));
    }
  }
  // A gateway's agent alone decides what is on the gateway's node.
  for (const name of byNode.keys()) if (run.gatewayNodes.has(name.toLowerCase())) byNode.delete(name);
  return byNode;
}

function noneStored(): StoredByKind {
  return { node: [], service: [], check: [] };
}

function liveIn(stored: StoredByKind): number {
  return catalogKinds.reduce(
    (sum, kind) => sum + stored[kind].filter((entry) => !entry.deleted && entry.term === 0).length,
    0,
  );
}

function without(stored: readonly Stored[], left: ReadonlySet<string>): readonly Stored[] {
  return left.size === 0 ? stored : stored.filter((entry) => !left.has(entry.key));
}

/** Names Consul's sessions in the summary. They are not copied. */
export async function listSessions(run: CopyRun): Promise<void> {
  try {
    for (const session of await run.options.source.sessions()) {
      const detail = [textOf(session['Name']), textOf(session['Node'])].filter((part) => part !== '');
      run.notice('session', 'skipped', 'session', textOf(session['ID']), detail.join(' on '));
    }
  } catch (error) {
    if (run.interrupted) return;
    run.notice('sessions-unseen', 'skipped', 'session', '', errorText(error));
  }
}

function textOf(value: JsonValue | undefined): string {
  return typeof value === 'string' ? value : '';
}
