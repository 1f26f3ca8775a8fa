import type { Steps } from '../kernel/steps.ts';
import { getAcl } from '../state/acl/values.ts';
import { phases } from '../state/migration/phases.ts';
import { phaseRules, PhaseTable } from '../state/migration/rules.ts';
import { feedText, sharesOf, type Feed, type HomeFacts } from '../state/sharing/settings.ts';
import type { ReadView } from '../state/store.ts';
import { fromBytes, toBytes } from '../wire/schema.ts';
import { bucketsFor, isBucketCount } from './digests.ts';
import { FeedIndex } from './feed-index.ts';
import {
  fetchBytesMax,
  fetchedSchema,
  fetchRowsMax,
  requestSchema,
  watchedSchema,
  watchMsMax,
} from './messages.ts';
import type { FeedRow, Fetch, Fetched, Watch, Watched } from './messages.ts';
import { Wakeup, type SharingPorts } from './ports.ts';
import { sharedRows } from './row-sources.ts';

export interface HomePorts extends SharingPorts {
  readonly cluster: () => string;
  readonly access: () => Omit<HomeFacts, 'services'>;
  /** Resolves once this gateway has all that was committed of the feed, or with the reason why that is not known. */
  readonly confirm: (feed: Feed) => Promise<string | undefined>;
  /** How long ago this gateway last had all of the feed. */
  readonly lagMs: (feed: Feed) => number;
  readonly newId: () => string;
}

/** A feed that some follower reads from this gateway. */
interface Served {
  readonly run: string;
  readonly facts: HomeFacts;
  readonly index: FeedIndex;
  readonly changed: Wakeup;
  /** Postpones the removal of the feed. */
  readonly keep: () => void;
}

/** The digests of a feed are dropped when no follower has asked for this long. */
const idleMsMax = 60_000;
const servedMax = 1024;

/** Responds to the followers of this datacenter. Any gateway can; it does nothing until one of them calls. */
export class Home {
  readonly #ports: HomePorts;
  readonly #served = new Map<string, Served>();

  constructor(ports: HomePorts) {
    this.#ports = ports;
  }

  /** Call it with the topics of every commit. */
  touch(topics: ReadonlySet<string>): void {
    for (const { index, changed } of this.#served.values()) {
      index.touch(topics);
      if (index.isStale) changed.wake();
    }
  }

  /** Rejects with a text for the follower's operator. */
  async answer(body: Uint8Array): Promise<Uint8Array> {
    const request = fromBytes(requestSchema, body, 'request of a follower');
    return request.kind === 'watch'
      ? toBytes(watchedSchema, await this.#watch(request))
      : toBytes(fetchedSchema, await this.#fetch(request));
  }

  async #watch({ feed, run, isConsistent, waitMs, sum, rows }: Watch): Promise<Watched> {
    const { monoMs, lagMs, confirm, cluster } = this.#ports;
    const arrivedMs = monoMs();
    // The follower may have seen newer rows at another gateway. Older ones from this gateway would undo deletions and revocations.
    const mustConfirm = isConsistent || this.#served.get(this.#nameOf(feed))?.run !== run;
    const problem = mustConfirm ? await confirm(feed) : undefined;
    if (problem !== undefined) throw new Error(`it cannot read ${feedText(feed)} consistently (${problem})`);
    const served = this.#serve(feed);
    const { index, changed } = served;
    const dueMs = arrivedMs + Math.min(waitMs, watchMsMax);
    for (;;) {
      const freshMs = Math.max(monoMs() - arrivedMs - lagMs(feed), mustConfirm ? 0 : -Infinity);
      await index.refresh();
      const { digests } = index;
      const isEqual = digests.sum === sum && digests.rows === rows;
      if (!isEqual || monoMs() >= dueMs) {
        const sums = isEqual ? [] : digests.sums(bucketsFor(Math.max(rows, digests.rows)));
        return {
          cluster: cluster(),
          run: served.run,
          facts: served.run === run ? null : served.facts,
          freshMs,
          sums,
          changes: isEqual ? null : changesOf(index, digests.changedSince(sum, rows)),
        };
      }
      if (!index.isStale) await changed.sleep(dueMs - monoMs());
    }
  }

  async #fetch(request: Fetch): Promise<Fetched> {
    const { run, index } = this.#serve(request.feed);
    if (run !== request.run) throw new Error('it has restarted, or the share has changed');
    if (!isBucketCount(request.buckets)) throw new Error('the request is malformed');
    await index.refresh();
    return this.#ports.scheduler.run('reading shared rows', differences(index, request));
  }

  #factsOf({ of }: Feed): HomeFacts {
    const { view, access } = this.#ports;
    return { ...access(), services: of === 'services' ? sharesOf(view).services : [] };
  }

  #nameOf(feed: Feed): string {
    return JSON.stringify([feed.of, feed.prefix, this.#factsOf(feed)]);
  }

  #serve(feed: Feed): Served {
    const problem = shareProblem(this.#ports.view, feed);
    if (problem !== undefined) throw new Error(problem);
    const name = this.#nameOf(feed);
    const served = this.#served.get(name) ?? this.#begin(name, feed);
    served.keep();
    return served;
  }

  #begin(name: string, feed: Feed): Served {
    const { view, scheduler, newId, after } = this.#ports;
    if (this.#served.size >= servedMax) throw new Error(`it serves ${servedMax} different prefixes already`);
    const facts = this.#factsOf(feed);
    let cancel: (() => void) | undefined;
    const served: Served = {
      run: newId(),
      facts,
      index: new FeedIndex(sharedRows(view, feed, facts.services), scheduler),
      changed: new Wakeup(this.#ports),
      keep: () => {
        cancel?.();
        cancel = after(idleMsMax, () => this.#served.delete(name));
      },
    };
    this.#served.set(name, served);
    return served;
  }
}

/** Every waiting follower makes the home read these rows without a pause. */
const changesBytesMax = 128 * 1024;

function changesOf({ source }: FeedIndex, keys: ReadonlySet<string> | undefined): Fetched | null {
  if (keys === undefined) return null;
  const [rows, gone] = [[] as FeedRow[], [] as string[]];
  let bytesLeft = changesBytesMax;
  for (const key of keys) {
    const value = source.read(key);
    if (value === undefined) gone.push(key);
    else rows.push({ key, value });
    bytesLeft -= key.length + (value?.length ?? 0);
    if (bytesLeft < 0) return null;
  }
  return { rows, gone, leftOut: 0, unfinished: [] };
}

function* differences({ digests, source }: FeedIndex, request: Fetch): Steps<Fetched> {
  const rowsMax = Math.min(request.rowsMax, fetchRowsMax);
  const [rows, gone, unfinished] = [[] as FeedRow[], [] as string[], new Set<number>()];
  let bytesLeft = Math.min(request.bytesMax, fetchBytesMax);
  let leftOut = 0;
  for (const { bucket, keys, hashes } of request.held) {
    const held = new Map(keys.map((key, at) => [key, hashes[at]]));
    for (const key of keys) if (digests.get(key) === undefined) gone.push(key);
    for (const [key, { hash }] of digests.inBucket(bucket, request.buckets)) {
      if (held.get(key) === hash) continue;
      if (rows.length >= rowsMax || bytesLeft <= 0) {
        leftOut += 1;
        unfinished.add(bucket);
        continue;
      }
      const value = source.read(key);
      if (value !== undefined) rows.push({ key, value });
      else if (held.has(key)) gone.push(key);
      bytesLeft -= key.length + (value?.length ?? 0);
      yield;
    }
    yield;
  }
  return { rows, gone, leftOut, unfinished: [...unfinished] };
}

/** Why followers get nothing of a feed now. */
function shareProblem(view: ReadView, feed: Feed): string | undefined {
  const { keys, services, acl } = sharesOf(view);
  const isShared = {
    acl,
    keys: keys.some((prefix) => feed.prefix.startsWith(prefix)),
    services: services.length > 0,
  }[feed.of];
  if (!isShared) {
    const flag = feed.of === 'keys' ? `-keys=${feed.prefix}` : `-${feed.of}`;
    return `its datacenter does not share ${feedText(feed)}. Run "grapevine share ${flag}" there`;
  }
  if (feed.of === 'acl') {
    return getAcl(view, 'bootstrap', '') === undefined
      ? 'its datacenter has no ACLs of its own yet'
      : undefined;
  }
  const table = new PhaseTable(phaseRules(view));
  const rules =
    feed.of === 'keys' ? table.under(feed.prefix) : table.rules.filter(({ of }) => of === 'catalog');
  const early = rules.find(({ phase }) => phases.indexOf(phase) < phases.indexOf('local-reads'));
  return (
    early &&
    `its migration of ${feedText(feed)} is in phase ${early.phase}, and sharing begins with local-reads`
  );
}
