import { pMapIterable } from 'p-map';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { digestKv } from '../consul/rules/digest.ts';
import {
  decideLeaf,
  decideProof,
  type ForkEvidence,
  type LeafAnswer,
  type LeafPlan,
} from '../replication/rules/leaf-decision.ts';
import { isUnnameable } from '../consul/http/connection.ts';
import { hasTrueName } from '../consul/rules/key-rules.ts';
import { isDone, type Leaf, type PlannedLeaf } from '../consul/rules/leaves.ts';
import type { Stored } from '../replication/rules/stored.ts';
import { screenKv } from '../replication/rules/screening.ts';
import { valueBytesMax } from './batch.ts';
import type { ConsulReader, KvEntry, ReadMeta } from '../consul/read/consul-reader.ts';
import { storedUnder, type TargetEntry, type MirrorTarget } from './target.ts';
import { done, type CopyRun, type LeafEnd } from './copy-run.ts';
import { LeafSizer, namesOfReader, type NameSource } from '../consul/read/plan-leaves.ts';
import { walkLeaves } from '../consul/read/walk-leaves.ts';

/** What a leaf should come to. Consul builds each response whole in memory. */
const leafBytesAim = 1.5 * 1024 * 1024;
const leafNamesMax = 8192;
/** More names of the target are read in pieces. */
const namesPerPlanMax = 400_000;

/** Both sides of a leaf. */
interface Fetched {
  readonly stored: readonly Stored[];
  readonly answer: LeafAnswer;
  readonly entries: ReadonlyMap<string, KvEntry>;
  /** The token may not read the one key of this leaf. */
  readonly denied: boolean;
}

/** Copies the selected keys, leaf by leaf in bytewise order. */
export async function copyKv(run: CopyRun): Promise<LeafEnd> {
  const { source, target, sourceId, prefixes, leavesAhead = 4 } = run.options;
  const sizer = new LeafSizer(leafBytesAim, leafNamesMax);
  const tally = { done: 0, total: 0 };
  const startedAt = run.position;
  const leaves = walkLeaves({
    prefixes,
    sides: [namesOfReader(source), namesOfTarget(target, sourceId)].map((side) => undone(side, startedAt)),
    sizer,
    ahead: leavesAhead,
    read: async (leaf) => (hasTrueName(leaf.prefix) ? readBoth(run, leaf, sizer, startedAt) : 'not-utf8'),
    onNames: (count) => (tally.total += count),
  });
  for await (const walked of leaves) {
    if (run.interrupted) return done;
    const { leaf } = walked;
    if (walked.kind === 'unnameable' || walked.value === 'not-utf8') leaveBehind(run, leaf);
    else {
      const end = await copyLeaf(run, leaf, walked.value);
      if (end.kind === 'fork') return end;
    }
    tally.done += leaf.names.length;
    run.settled({ prefix: leaf.prefix, tree: leaf.tree });
    await run.leafDone();
    run.options.onProgress?.({
      phase: 'kv',
      done: tally.done,
      total: Math.max(tally.total, tally.done),
      bytes: run.bytes,
      where: leaf.prefix,
    });
  }
  return done;
}

/**
 * Reads the target first, so that all of its entries are older than Consul's response and can be judged by it. `startedAt`: the
 * last leaf of an interrupted run, whose keys are copied and counted already. Null: the leaf is too large.
 */
async function readBoth(
  run: CopyRun,
  leaf: PlannedLeaf,
  sizer: LeafSizer,
  startedAt: Leaf | null,
): Promise<Fetched | null> {
  const { source, target, sourceId } = run.options;
  const timeline = run.timeline;
  const stored: Stored[] = [];
  for await (const entry of storedUnder(target, { source: sourceId, kind: 'kv', prefix: leaf.prefix })) {
    if (!leaf.tree && entry.key !== leaf.prefix) break;
    if (!isDone(startedAt, entry.key)) stored.push(asStored(entry));
  }
  if (!leaf.tree) return fetchKey(source, leaf, stored, timeline);
  const list = await source.list(leaf.prefix);
  if (list.kind === 'too-large') return null;
  sizer.learn(list.entries.length, list.bytes);
  const found = list.entries.filter((entry) => !isDone(startedAt, entry.key));
  const answer = leafAnswer(timeline, list.meta, list.indexIsTable, found);
  const entries = new Map(found.map((entry) => [entry.key, entry]));
  return { stored, answer, entries, denied: false };
}

/** Keys that no request can name are not copied. The summary has the names that Consul listed for them. */
function leaveBehind(run: CopyRun, leaf: PlannedLeaf): void {
  for (const name of leaf.names) {
    run.counts.kv.skipped += 1;
    run.notice(hasTrueName(name) ? 'unnameable' : 'not-utf8', 'skipped', 'kv', name);
  }
}

async function fetchKey(
  source: ConsulReader,
  leaf: PlannedLeaf,
  stored: readonly Stored[],
  timeline: number,
): Promise<Fetched> {
  const read = await source.get(leaf.prefix);
  const meta = read.kind === 'denied' ? { index: null, knownLeader: true, filtered: true } : read.meta;
  const found = read.kind === 'read' && read.entry !== null ? [read.entry] : [];
  const answer = leafAnswer(timeline, meta, true, found);
  const entries = new Map(found.map((entry) => [entry.key, entry]));
  return { stored, answer, entries, denied: read.kind === 'denied' };
}

function leafAnswer(
  timeline: number,
  meta: ReadMeta,
  indexIsTable: boolean,
  entries: readonly KvEntry[],
): LeafAnswer {
  const items = entries.map((entry) => ({
    key: entry.key,
    stamp: entry.modifyIndex,
    digest: digestKv(entry.value, entry.flags),
  }));
  return { ...meta, timeline, askedAt: 1, indexIsTable, items };
}

/** What becomes of one key. */
type Outcome =
  | { readonly key: string; readonly kind: 'present'; readonly entry: KvEntry; readonly changed: boolean }
  | { readonly key: string; readonly kind: 'tombstone'; readonly stamp: number }
  | { readonly key: string; readonly kind: 'kept' }
  | {
      readonly key: string;
      readonly kind: 'withheld';
      readonly code: 'delete-withheld' | 'delete-unproved';
      readonly detail?: string;
    };

async function copyLeaf(run: CopyRun, leaf: PlannedLeaf, fetched: Fetched): Promise<LeafEnd> {
  const { stored, answer } = fetched;
  const decision = decideLeaf({
    timeline: run.timeline,
    termOf: () => 0,
    stored,
    answer,
    proveEveryAbsence: run.options.sourceSelf.aclsEnabled || run.options.tokenGiven,
  });
  if (decision.kind === 'fork') return decision;
  if (decision.kind === 'outdated') return done;

  const storedByKey = new Map(stored.map((entry) => [entry.key, entry]));
  const outcomes: Outcome[] = [];
  for (const [key, entry] of fetched.entries) outcomes.push({ key, kind: 'present', entry, changed: false });
  const changed = new Set(decision.upserts);
  const kept = new Set(decision.kept);
  const absences = await proveAbsences(run, decision, storedByKey);
  if (absences.kind === 'fork') return absences;

  const live = stored.filter((entry) => !entry.deleted).length;
  const deletes = absences.outcomes.filter((outcome) => outcome.kind === 'tombstone');
  const examples = deletes.slice(0, 5).map((outcome) => outcome.key);
  const goAhead = await run.mayDelete({ where: leaf.prefix, deletes: deletes.length, live, examples });
  for (const outcome of absences.outcomes) {
    if (goAhead || outcome.kind !== 'tombstone') outcomes.push(outcome);
    else outcomes.push({ key: outcome.key, kind: 'withheld', code: 'delete-withheld' });
  }
  if (decision.absenceIgnored === 'filtered-by-acl') {
    run.notice('filtered-by-acl', 'withheld', fetched.denied ? 'kv' : 'prefix', leaf.prefix);
  }

  for (const outcome of outcomes.toSorted((a, b) => compareUtf8(a.key, b.key))) {
    await settle(run, outcome, {
      changed: changed.has(outcome.key) || (outcome.kind === 'present' && outcome.changed),
      kept: kept.has(outcome.key),
      stored: storedByKey.get(outcome.key),
    });
    run.settled({ prefix: outcome.key, tree: false });
  }
  return done;
}

/** Turns every key that the response lacks into an outcome. A key whose absence the response does not prove is read singly. */
async function proveAbsences(
  run: CopyRun,
  plan: LeafPlan,
  stored: ReadonlyMap<string, Stored>,
): Promise<{ kind: 'outcomes'; outcomes: Outcome[] } | { kind: 'fork'; evidence: readonly ForkEvidence[] }> {
  const outcomes: Outcome[] = plan.tombstones.map(({ key, stamp }) => ({ key, kind: 'tombstone', stamp }));
  const prove = async (key: string) => {
    try {
      return { key, read: await run.options.source.get(key) };
    } catch (error) {
      if (isUnnameable(error)) return { key, read: { kind: 'denied' } as const };
      throw error;
    }
  };
  for await (const { key, read } of pMapIterable(plan.proofs, prove, { concurrency: 16 })) {
    const known = stored.get(key);
    if (known === undefined) continue;
    const unproved = (detail: string): void => {
      outcomes.push({ key, kind: 'withheld', code: 'delete-unproved', detail });
    };
    if (read.kind === 'denied') {
      unproved('the token may not read it');
      continue;
    }
    const { entry } = read;
    const item = entry === null ? null : itemOf(entry);
    const proof = decideProof(run.timeline, 0, known, {
      ...read.meta,
      timeline: run.timeline,
      askedAt: 1,
      item,
    });
    if (proof.kind === 'fork') return { kind: 'fork', evidence: [proof.evidence] };
    if (proof.kind === 'tombstone') outcomes.push({ key, kind: 'tombstone', stamp: proof.stamp });
    else if (proof.kind === 'kept') outcomes.push({ key, kind: 'kept' });
    else if (proof.kind === 'unproved') unproved('the response proves nothing');
    else if (entry !== null) outcomes.push({ key, kind: 'present', entry, changed: proof.kind === 'upsert' });
  }
  return { kind: 'outcomes', outcomes };
}

/** Sends one key's outcome to the target, and counts it. */
async function settle(
  run: CopyRun,
  outcome: Outcome,
  facts: { readonly changed: boolean; readonly kept: boolean; readonly stored: Stored | undefined },
): Promise<void> {
  const counts = run.counts.kv;
  if (outcome.kind === 'tombstone') {
    await run.send({ kind: 'kv', key: outcome.key, stamp: outcome.stamp, deleted: true }, 'deleted');
    return;
  }
  if (outcome.kind !== 'present') {
    counts[outcome.kind] += 1;
    if (outcome.kind === 'withheld') run.notice(outcome.code, 'withheld', 'kv', outcome.key, outcome.detail);
    return;
  }
  const { key, entry } = outcome;
  run.bytes += entry.value.length;
  const screening = screenKv(entry, valueBytesMax);
  if (facts.kept) counts.kept += 1;
  else if (!screening.copy) counts.skipped += 1;
  else if (!facts.changed) counts.unchanged += 1;
  else {
    const same =
      facts.stored !== undefined &&
      !facts.stored.deleted &&
      facts.stored.digest === digestKv(entry.value, entry.flags);
    const { createIndex, modifyIndex, value, flags } = entry;
    await run.send(
      { kind: 'kv', key, stamp: modifyIndex, created: createIndex, value, flags },
      same ? 'unchanged' : 'copied',
    );
  }
  // After `send`, which may commit a batch: the cursor in it must not have this key's notices yet.
  if (facts.kept) run.notice('written-here', 'kept', 'kv', key);
  for (const remark of screening.remarks) {
    run.notice(remark, screening.copy ? 'copied' : 'skipped', 'kv', key);
  }
}

function itemOf(entry: KvEntry): { key: string; stamp: number; digest: string } {
  return { key: entry.key, stamp: entry.modifyIndex, digest: digestKv(entry.value, entry.flags) };
}

export function asStored(entry: TargetEntry): Stored {
  return { ...entry, storedAt: 0 };
}

/** Without the names that an interrupted run has done. */
function undone(side: NameSource, last: Leaf | null): NameSource {
  if (last === null) return side;
  const filter = (names: readonly string[] | null): readonly string[] | null =>
    names?.filter((name) => !isDone(last, name)) ?? null;
  // A child such as `a/` is kept, because keys below it may be left to copy although the key `a/` is done.
  return { names: async (prefix) => filter(await side.names(prefix)), children: side.children };
}

/** The live keys of the target. With them in the plan, keys that Consul has deleted are compared, too. */
function namesOfTarget(target: MirrorTarget, source: string): NameSource {
  return {
    names: async (prefix) => {
      const names: string[] = [];
      for await (const entry of storedUnder(target, { source, kind: 'kv', prefix })) {
        if (entry.deleted) continue;
        names.push(entry.key);
        if (names.length > namesPerPlanMax) return null;
      }
      return names;
    },
    children: async (prefix) => {
      const children = new Set<string>();
      for await (const entry of storedUnder(target, { source, kind: 'kv', prefix })) {
        if (entry.deleted) continue;
        const slash = entry.key.indexOf('/', prefix.length);
        children.add(slash === -1 ? entry.key : entry.key.slice(0, slash + 1));
      }
      return [...children];
    },
  };
}
