import type { Slots } from '../../../src/kernel/slots.ts';
import { must } from '../../../src/kernel/assert.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import { isLiveHere } from '../../ports/names-here.ts';
import type { ReadMeta, Waiting } from '../../consul/read/consul-reader.ts';
import { encodeEntry, type EncodedEntry } from '../../consul/read/decode-kv.ts';
import { gatewayKeys } from '../../consul/rules/gateway-keys.ts';
import type { Stored } from '../rules/stored.ts';
import { isUnnameable } from '../../consul/http/connection.ts';
import { Outdated } from '../committer.ts';
import type { TailDeps } from '../deps.ts';
import { describe, isUnreachable, orAborted, retryMsAfter, wasInterrupted } from '../errors.ts';
import type { DecodedList } from '../reader/decode-list.ts';
import { compareLeaf, digestNames, type LeafDifference } from './compare-leaf.ts';
import type { DeleteBreaker } from './delete-breaker.ts';
import { StoredCache } from './stored-cache.ts';
import type { LeafPlanner } from './leaf-planner.ts';
import type { LeafState } from './leaf-state.ts';

/** The tail of the rule that the leaf belongs to. */
export interface LeafHost {
  readonly rule: PhaseRule;
  readonly deps: TailDeps;
  readonly signal: AbortSignal;
  readonly breaker: DeleteBreaker;
  readonly planner: LeafPlanner;
  owns(key: string): boolean;
  commit(leaf: LeafState, timeline: number, found: LeafDifference, index: number): Promise<void>;
  split(leaf: LeafState, names: readonly string[] | undefined): Promise<void>;
  /** Whether the leaf changed recently. */
  isBusy(leaf: LeafState): boolean;
  /** Whether a step compares the leaf at the moment. It needs all the requests that Consul may be sent. */
  isComparing(leaf: LeafState): boolean;
  /** Whether the leaf will soon be compared again, so that its last list is worth its memory. */
  keepsList(leaf: LeafState): boolean;
  /** Time between two lists of a leaf that changes all the time. */
  readonly paceMs: number;
  /** Time between two looks at a leaf that has no blocking query, and did not change recently. */
  readonly coldMs: number;
  /** Consul's latency if it is above the limit; otherwise 0. */
  readonly slowMs: number;
  /** To be called with Consul's latency for a request that was no blocking query. */
  answered(tookMs: number): void;
}

/** A leaf is split when it exceeds its size by this factor, so that it need not be split again soon. */
const splitAbove = 1.5;

/** Bytes of a response that are decoded, or compared with the last response, in a millisecond. Guesses. */
const decodedPerMs = 100_000;
const comparedPerMs = 400_000;

/**
 * The limit of the first blocking query after a start or a failure. It is short for two reasons. Consul forgets tombstones, so
 * only a full response shows what was deleted in the meantime. And gates stay red until a response shows that the failure is
 * over.
 */
const firstWaitMs = 1000;

/** A leaf that does not change is compared after so many looks at its names. In a large tree that takes minutes. */
const looksPerComparison = 20;

/** While only dual writes change a leaf, the pause between its lists grows to so many times the shortest. */
const echoesMax = 6;

/** Copies one leaf's changes until the leaf is replaced or the rule's tail stops. Both interrupt it. */
export async function runLeaf(host: LeafHost, leaf: LeafState): Promise<void> {
  const { gateway, limits } = host.deps;
  let tries = 0;
  while (!leaf.isReplaced && !host.signal.aborted) {
    const own = new AbortController();
    leaf.interrupt = () => own.abort();
    const { signal } = own;
    const paused = host.deps.paused();
    if (paused !== undefined) {
      await orAborted(paused, host.signal);
      continue;
    }
    if (delaysDeletes(host, leaf)) {
      await gateway.clock.sleep(limits.coldPollMs, signal);
      continue;
    }
    try {
      await round(host, leaf, signal);
      tries = 0;
      leaf.problem = undefined;
    } catch (error) {
      if (host.signal.aborted || leaf.isReplaced) break;
      if (signal.aborted && wasInterrupted(error)) continue;
      if (error instanceof Outdated) {
        Object.assign(leaf, { index: 0, compared: false });
        continue;
      }
      if (isUnnameable(error)) {
        await leaveBehind(host, leaf, signal);
        continue;
      }
      if (isUnreachable(error)) host.deps.recheckSource();
      leaf.problem = describe(error);
      await gateway.clock.sleep(retryMsAfter(tries, gateway), signal);
      tries += 1;
    }
  }
  leaf.cache = undefined;
  leaf.lastList = undefined;
}

/**
 * Whether the breaker still delays the leaf's deletions. If a client deleted the tree through a gateway, this replica loses the
 * keys anyway, and no operator is needed.
 */
function delaysDeletes({ deps }: LeafHost, leaf: LeafState): boolean {
  const key = leaf.lastDelayed;
  if (key === undefined) return false;
  Object.assign(leaf, { cache: undefined, lastList: undefined });
  if (!isLiveHere(deps.gateway.view, key) || (leaf.question === undefined && !deps.isOpen(key))) {
    Object.assign(leaf, { lastDelayed: undefined, question: undefined, index: 0 });
    return false;
  }
  if (leaf.question !== undefined)
    deps.throttles.note(`mass delete held back under ${leaf.name}`, 2 * deps.limits.coldPollMs);
  return true;
}

/** Skips a leaf whose keys Consul refuses in every request. Consul's own clients cannot use those keys either. */
async function leaveBehind({ deps, coldMs }: LeafHost, leaf: LeafState, signal: AbortSignal): Promise<void> {
  const { gateway } = deps;
  if (!leaf.isUnnameable) {
    gateway.log.warn({ keys: leaf.name }, 'left at Consul: it refuses requests that name these keys');
  }
  const nowMs = gateway.clock.monoMs();
  Object.assign(leaf, {
    isUnnameable: true,
    skipped: [{ key: leaf.name, why: 'unnameable' }],
    compared: true,
    comparedAtMs: nowMs,
    heardAtMs: nowMs,
    problem: undefined,
  });
  await gateway.clock.sleep(coldMs, signal);
}

/** Compares the leaf once: at once, after a change, or after a while. */
async function round(host: LeafHost, leaf: LeafState, signal: AbortSignal): Promise<void> {
  const { gateway, limits } = host.deps;
  if (leaf.isDue) Object.assign(leaf, { isDue: false, index: 0 });
  if (leaf.index === 0) {
    await compareInSlot(host, leaf, host.deps.listSlots, signal);
    return;
  }
  if (leaf.hot && host.deps.reader.canWait(leaf.prefix)) {
    const waitMs = leaf.comparedAtMs < 0 || leaf.problem !== undefined ? firstWaitMs : limits.waitMs;
    await compare(host, leaf, { index: leaf.index, waitMs }, signal);
    // Changes during this pause are seen by one comparison.
    await gateway.clock.sleep(untilNextMs(host, leaf), signal);
    return;
  }
  const isBusy = host.isBusy(leaf);
  if (!host.keepsList(leaf)) {
    leaf.cache = undefined;
    leaf.lastList = undefined;
  }
  const everyMs = isBusy ? untilNextMs(host, leaf) : host.coldMs * (0.75 + gateway.random() / 2);
  await gateway.clock.sleep(everyMs, signal);
  // The pauses of many leaves may end at once.
  if (!isBusy) await scheduler.pause();
  if (signal.aborted || leaf.isReplaced || host.isComparing(leaf)) return;
  if (isBusy || !leaf.tree) await compare(host, leaf, undefined, signal);
  else if (await mayHaveChanged(host, leaf, signal))
    await compareInSlot(host, leaf, host.deps.changeSlots, signal);
}

/** All leaves may be due at once, and each keeps its keys in memory during its comparison. So only a few are compared at a time. */
async function compareInSlot(
  host: LeafHost,
  leaf: LeafState,
  slots: Slots,
  signal: AbortSignal,
): Promise<void> {
  const { gateway } = host.deps;
  await slots.run(async () => {
    if (!leaf.isReplaced) await compare(host, leaf, undefined, signal);
    // The leaf keeps its slot during this pause, so that a slow Consul gets fewer requests.
    if (host.slowMs > 0) await gateway.clock.sleep(host.slowMs, signal);
  }, signal);
}

/** The pace is measured from one request to the next. A minimal pause always remains for other work. */
function untilNextMs({ paceMs, deps }: LeafHost, leaf: LeafState): number {
  const sinceMs = deps.gateway.clock.monoMs() - leaf.askedAtMs;
  return Math.max(deps.limits.hotMinMs * Math.max(leaf.echoes, 1), paceMs / 4, paceMs - sinceMs);
}

/** A list of names costs a fraction of a list of values, and has the same index. */
async function mayHaveChanged(host: LeafHost, leaf: LeafState, signal: AbortSignal): Promise<boolean> {
  const { gateway, reader, limits } = host.deps;
  const sinceMs = gateway.clock.monoMs() - leaf.comparedAtMs;
  const isOld = sinceMs > Math.max(2 * limits.waitMs, looksPerComparison * host.coldMs);
  if (!reader.canWait(leaf.prefix) || isOld) return true;
  const answer = await reader.keys(leaf.prefix, undefined, { signal });
  if (answer.kind === 'too-large' || answer.meta.index !== leaf.index || answer.meta.filtered) return true;
  if (digestNames(answer.names.filter((name) => host.owns(name))) !== leaf.names) return true;
  leaf.heardAtMs = gateway.clock.monoMs();
  return false;
}

/** Reads the leaf, compares it with what is stored, and commits what differs. */
async function compare(
  host: LeafHost,
  leaf: LeafState,
  waiting: Waiting | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { deps } = host;
  const { gateway, requests } = deps;
  const timeline = deps.timeline();
  const cache = (leaf.cache ??= new StoredCache(gateway.view, leaf));
  await cache.load();
  cache.settledFor(timeline, deps.termsVersion());
  cache.current();
  const askedAt = requests.next();
  const askedMs = gateway.clock.monoMs();
  const isDecoded = leaf.lastList !== undefined;
  leaf.askedAtMs = askedMs;
  const answer = await read(deps, leaf, waiting, signal);
  const arrivedMs = gateway.clock.monoMs();
  if (waiting === undefined) host.answered(arrivedMs - askedMs);
  if (answer === undefined) {
    host.planner.learn(1, deps.limits.leafBytesAim);
    await host.split(leaf, undefined);
    return;
  }
  await cache.load();
  const { meta, decoded } = answer;
  const isShared = mayCoverOthers(host, leaf);
  const entries = isShared ? answer.entries.filter(({ key }) => host.owns(key)) : answer.entries;
  const storedNow = (): ReadonlyMap<string, Stored> => {
    const stored = cache.current();
    return isShared ? new Map([...stored].filter(([key]) => host.owns(key))) : stored;
  };
  const rows = cache.current().size;
  const isPrompt = arrivedMs - askedMs < 20;
  const found = await compareLeaf({
    timeline,
    askedAt,
    meta,
    indexIsTable: answer.indexIsTable,
    entries,
    stored: storedNow(),
    settled: cache.settled,
    termOf: deps.termOf,
    storedNow,
    names: isShared ? undefined : decoded?.names,
    proveEveryAbsence: deps.source().aclsEnabled || deps.source().tokenGiven,
    prove: async (keys) => {
      const at = requests.next();
      return { askedAt: at, reads: await deps.reader.getAll(keys, { signal }) };
    },
  });
  const comparedMs = gateway.clock.monoMs();
  if (found.kind === 'difference' && decoded !== undefined && !isShared) decoded.names = found.names;
  if (found.kind === 'outdated' || timeline !== deps.timeline()) throw new Outdated('an older timeline');
  if (found.kind === 'fork') {
    await deps.fork(timeline, found.evidence);
    throw new Outdated('forked');
  }
  // Replication was paused meanwhile. Consul is asked again when it goes on.
  if (deps.paused() !== undefined) return;
  const isChange = found.upserts.length > 0 || found.deletes.length > 0;
  const isEcho = (meta.index ?? 0) > (waiting?.index ?? Infinity) && areDualWrites(deps, found);
  leaf.echoes = isEcho ? Math.min(leaf.echoes + 1, echoesMax) : 0;
  // The change happened after the last response, which did not include it.
  if (isChange) leaf.pendingSinceMs ??= isPrompt && leaf.arrivedAtMs > 0 ? leaf.arrivedAtMs : arrivedMs;
  leaf.arrivedAtMs = arrivedMs;
  leaf.heardAtMs = arrivedMs;
  const allowed = weighed(host, leaf, found);
  if (allowed === undefined) return;
  if (found.absenceIgnored === 'filtered-by-acl')
    deps.throttles.note('the token does not see everything', 10_000);

  // The index fell, because Consul forgot tombstones or a snapshot was restored. So the next list is read without blocking.
  const fellBack = waiting !== undefined && meta.index !== null && meta.index < waiting.index;
  // The initial copy of a leaf says nothing about how often it changes.
  const isNews = isChange && leaf.compared;
  await host.commit(leaf, timeline, allowed, fellBack ? 0 : (meta.index ?? 0));
  const doneMs = gateway.clock.monoMs();
  if (isChange && leaf.pendingSinceMs !== undefined && waiting !== undefined)
    deps.noteLag(doneMs - leaf.pendingSinceMs);
  leaf.pendingSinceMs = undefined;
  leaf.lastList = leaf.hot || host.keepsList(leaf) ? decoded : undefined;
  if (meta.index !== null && meta.knownLeader && !meta.filtered) leaf.comparedAtMs = askedMs;
  if (isNews) leaf.score += allowed.upserts.length + allowed.deletes.length;
  const costMs = comparedMs - arrivedMs + answer.bytes / (isDecoded ? comparedPerMs : decodedPerMs);
  leaf.answerBytes = answer.bytes;
  // The rows were counted before the commit, when a new leaf had none.
  leaf.rows = Math.max(rows, allowed.items);
  leaf.costMs = leaf.costMs === 0 ? costMs : leaf.costMs * 0.8 + costMs * 0.2;
  if (isNews) leaf.changedAtMs = doneMs;
  host.planner.learn(allowed.items, answer.bytes);
  await splitIfLarge(host, leaf, entries, answer.bytes);
}

function areDualWrites({ isOpen }: TailDeps, { upserts, deletes }: LeafDifference): boolean {
  return upserts.every(({ entry }) => isOpen(entry.key)) && deletes.every(({ key }) => isOpen(key));
}

interface LeafContent {
  readonly meta: ReadMeta;
  readonly indexIsTable: boolean;
  readonly entries: readonly EncodedEntry[];
  readonly bytes: number;
  readonly decoded?: DecodedList;
}

/** Undefined: the leaf is too large for one response. */
async function read(
  { reader }: TailDeps,
  leaf: LeafState,
  waiting: Waiting | undefined,
  signal: AbortSignal,
): Promise<LeafContent | undefined> {
  const options = waiting === undefined ? { signal } : { waiting, signal };
  if (leaf.tree) {
    const previous = leaf.lastList === undefined ? {} : { previous: leaf.lastList };
    const list = await reader.list(leaf.prefix, { ...options, ...previous });
    return list.kind === 'too-large' ? undefined : list;
  }
  const point = await reader.get(leaf.prefix, options);
  if (point.kind === 'denied') {
    const meta = { index: null, knownLeader: true, filtered: true };
    return { meta, indexIsTable: true, entries: [], bytes: 0 };
  }
  const entries = point.entry === null ? [] : [encodeEntry(point.entry)];
  return { meta: point.meta, indexIsTable: true, entries, bytes: point.entry?.value.length ?? 0 };
}

/** Whether the leaf's prefix may cover keys of another rule, or the gateways' own keys. */
function mayCoverOthers(host: LeafHost, leaf: LeafState): boolean {
  return (
    host.deps.phases.under(leaf.prefix).length > 1 ||
    gatewayKeys.startsWith(leaf.prefix) ||
    leaf.prefix.startsWith(gatewayKeys)
  );
}

/** The part of a difference that may be committed. Undefined: nothing, because the breaker delays the deletions. */
function weighed(host: LeafHost, leaf: LeafState, found: LeafDifference): LeafDifference | undefined {
  const deletes = found.deletes.filter(({ key }) => !leaf.denied.has(key));
  leaf.denied = new Set(found.deletes.filter(({ key }) => leaf.denied.has(key)).map(({ key }) => key));
  leaf.unproved = found.unproved;
  leaf.forbidden = found.deletes.length - deletes.length;
  leaf.absenceIgnored = found.absenceIgnored;
  // The keys that the first comparison finds are not new at Consul, so they do not offset deletions.
  const creates = leaf.compared ? found.upserts.filter(({ same }) => !same).length : 0;
  if (host.breaker.mayDelete(leaf, deletes.length, creates, found.live)) return { ...found, deletes };
  const { gateway, evidence, isOpen } = host.deps;
  leaf.lastDelayed = must(deletes.at(-1)).key;
  if (isOpen(leaf.lastDelayed)) return undefined;
  leaf.question = {
    where: leaf.name,
    deletes: deletes.length,
    live: found.live,
    examples: deletes.slice(0, 5).map(({ key }) => key),
    keys: deletes.map(({ key }) => key),
    sinceMs: gateway.clock.fleetMs(),
  };
  const text = `${deletes.length} of ${found.live} keys under ${leaf.name} are gone at Consul`;
  gateway.log.warn(
    { leaf: leaf.name, deletes: deletes.length, live: found.live },
    `mass delete held back: ${text}`,
  );
  evidence.mark('mass-delete', text);
  return undefined;
}

async function splitIfLarge(
  host: LeafHost,
  leaf: LeafState,
  entries: readonly EncodedEntry[],
  bytes: number,
): Promise<void> {
  const { leafBytesAim, leafNamesMax } = host.deps.limits;
  const isLarge = entries.length > splitAbove * leafNamesMax || bytes > 2 * splitAbove * leafBytesAim;
  if (!leaf.tree || !isLarge || entries.length < 2) return;
  await host.split(
    leaf,
    entries.map(({ key }) => key),
  );
}
