import { unescape } from 'node:querystring';
import { LRUCache } from 'lru-cache';
import type { Asker } from '../../../../compat/wire/response-counts.ts';
import { isCompared } from '../../../../src/state/migration/phases.ts';
import type { PartContext } from '../../../ports/parts.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import type { ScopeKey } from '../../evidence/snapshot.ts';
import type { ClientAnswer, Look } from '../answers/both-sides.ts';
import type { Arrivals, Change } from './arrivals.ts';

/** A sampled read. Times are monotonic, except `readMs`. */
interface Read extends Pick<ClientAnswer, 'startMs' | 'endMs' | 'readMs' | 'weight'> {
  readonly at: ScopeKey;
  readonly target: ReturnType<typeof targetOf>;
  readonly addedMs: number;
  /** Consul has served it, so it was fresh whatever the copy had. */
  readonly isForwarded?: boolean;
  /** It was to be compared and was not. Replication may not have found a change yet, so nothing bounds its staleness. */
  readonly isUncompared?: boolean;
  /** The bounds that Consul's responses give. If omitted: it was not compared. */
  readonly byConsul?: readonly [lowMs: number, highMs: number] | undefined;
}

type Sample = Pick<ClientAnswer, 'at' | 'answeredBy' | 'endMs' | 'readMs' | 'weight'>;

/** When both sides last agreed on a question, and their indexes at the looks since. */
interface History {
  equalMs: number;
  looks: { readonly atMs: number; readonly source: number; readonly here: number }[];
}

const looksMax = 32;

/**
 * Finds out by how much reads were stale. A read is stale if it lacks a change that was acknowledged before it began:
 *
 *     acknowledged at eu-1        read at us-1          arrives at us-1
 *     0 ms                        300 ms                700 ms            the read was stale by 300 ms
 *
 * That is known only in hindsight, so all reads wait until the gateways have told their changes.
 */
export class StaleReads {
  readonly #gateway: PartContext['gateway'];
  readonly #evidence: Evidence;
  readonly #histories = new LRUCache<string, History>({ max: 5000 });
  #waiting: Read[] = [];

  constructor(gateway: PartContext['gateway'], evidence: Evidence) {
    this.#gateway = gateway;
    this.#evidence = evidence;
  }

  /** The gateway's response in `look` was made from `look.atMs` to `endMs`. At `sourceMs` Consul had its own. */
  compared(client: ClientAnswer, look: Look, endMs: number, sourceMs: number): void {
    const { question } = client;
    const { verdict, source, here, atMs } = look;
    const { id, key, path } = question;
    const history = this.#histories.get(id) ?? { equalMs: -Infinity, looks: [] };
    this.#histories.set(id, history);
    const differs =
      verdict.kind === 'undecided' || (verdict.kind === 'differs' && verdict.difference !== 'access');
    if (!differs) Object.assign(history, { equalMs: Math.max(history.equalMs, atMs), looks: [] });
    else if (history.looks.push({ atMs: sourceMs, source: source.index, here: here.index }) > looksMax)
      history.looks.splice(1, 1);
    const version = here.entries.get(key ?? '')?.version ?? Infinity;
    const first = history.looks.find((each) => each.here === here.index || version < each.source);
    const lowMs = Math.max(0, atMs - (first?.atMs ?? atMs));
    const highMs = history.equalMs < atMs ? atMs - history.equalMs : Infinity;
    this.#add(client, path, { startMs: atMs, endMs, byConsul: differs ? [lowMs, highMs] : [0, 0] });
  }

  /** A sampled read that could not be compared, as when its response was too large. */
  uncompared(client: Sample, url: string): void {
    this.#add(client, url, { startMs: client.endMs, endMs: client.endMs, isUncompared: true });
  }

  /** A read after the cutover, which has just been answered. */
  served(at: ScopeKey, asker: Asker, weight: number): void {
    const { monoMs, fleetMs } = this.#gateway.clock;
    const [nowMs, readMs, target] = [monoMs(), this.#evidence.stamp(fleetMs()), targetOf(asker)];
    const isConsistent = asker.key !== undefined && /[?&]consistent/.test(asker.url ?? '');
    const times = { readMs, startMs: nowMs, endMs: nowMs, addedMs: nowMs };
    this.#waiting.push({ at, weight, target, ...times, byConsul: isConsistent ? [0, 0] : undefined });
  }

  #add(
    { at, answeredBy, readMs, weight }: Sample,
    url: string,
    found: Pick<Read, 'startMs' | 'endMs' | 'byConsul' | 'isUncompared'>,
  ): void {
    const isForwarded = answeredBy === 'source' && at.phase !== 'shadow';
    const addedMs = this.#gateway.clock.monoMs();
    this.#waiting.push({ at, readMs, weight, addedMs, isForwarded, target: targetOf({ url }), ...found });
  }

  /** Counts the reads from before `beforeMs`. The gateways have been asked for their changes since then. */
  count({ changes, feed }: Arrivals, beforeMs: number): void {
    const due = this.#waiting.filter(({ addedMs }) => addedMs <= beforeMs);
    this.#waiting = this.#waiting.slice(due.length);
    const byName = Map.groupBy(changes, nameOf);
    const names = new Map<string | undefined, string>(
      this.#gateway.gateways().map((each) => [each.nodeId, each.nodeName]),
    );
    for (const read of due) {
      const { at, startMs, endMs, byConsul, weight: many, readMs } = read;
      const { name, isList, showsAll } = read.target;
      // The change of a node has no name, and may concern any service.
      const near =
        byConsul?.[1] === 0 ? [] : isList ? changes : [name, ''].flatMap((each) => byName.get(each) ?? []);
      const lacked = near.filter(
        (each) =>
          (each.arrived?.[1] ?? Infinity) > startMs &&
          each.earliestMs <= read.addedMs &&
          each.rule.of === at.of &&
          (!isList || nameOf(each).startsWith(name)),
      );
      const surely = lacked.filter(
        (each) =>
          showsAll &&
          nameOf(each) !== '' &&
          each.latestMs < startMs &&
          (each.arrived?.[0] ?? Infinity) > endMs,
      );
      const lowMs = Math.max(0, byConsul?.[0] ?? 0, ...surely.map(({ latestMs }) => startMs - latestMs));
      const toldMs = Math.max(0, ...lacked.map(({ earliestMs }) => startMs - earliestMs));
      const owner = at.of === 'kv' && !isList ? names.get(this.#gateway.ownerOf(name)) : undefined;
      // Before the cutover any gateway may relay a write. After it a gateway has its own writes at once.
      const isWriter = (each: string): boolean =>
        byConsul !== undefined || (each !== this.#gateway.nodeName && each === (owner ?? each));
      const untoldMs = startMs - feed.untoldSinceMs(startMs, isWriter);
      const isExplained = lacked.length > 0 && toldMs >= lowMs && untoldMs < 0;
      const highMs = byConsul
        ? Math.min(byConsul[1], isExplained ? toldMs : Infinity)
        : Math.max(toldMs, untoldMs);
      const copy = { at, many, lowMs, highMs: read.isUncompared ? Infinity : Math.max(lowMs, highMs) };
      if (byConsul && at.of === 'kv' && isCompared(at.phase)) this.#evidence.behind(copy, readMs);
      const got = read.isForwarded ? { ...copy, lowMs: 0, highMs: 0 } : copy;
      this.#evidence.stale(got, readMs);
    }
  }
}

/**
 * `name`: the key, prefix or service; of other reads of the catalog ''. `showsAll`: the response would show every change under that
 * name. With `?passing`, for example, it shows no change of an instance that stays critical.
 */
function targetOf({
  url = '',
  key = /^\/v1\/kv\/([^?]*)/.exec(url)?.[1],
  service = /^\/v1\/\w+\/(?:service|checks|connect)\/([^?]+)/.exec(url)?.[1],
  head,
}: Pick<Asker, 'url' | 'key' | 'service' | 'head'>) {
  const isNarrowed = head?.isFiltered === true || /[?&](keys|passing|tag|filter|node-meta|peer)\b/.test(url);
  return {
    name: key === undefined ? unescape(service ?? '').toLowerCase() : unescape(key),
    isList: key === undefined ? service === undefined : /[?&](recurse|keys)/.test(url),
    showsAll: !isNarrowed && (key !== undefined || url.startsWith('/v1/health/service/')),
  };
}

function nameOf({ rule, told }: Change): string {
  return rule.of === 'kv' ? told.key : told.service;
}
