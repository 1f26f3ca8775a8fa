import { unescape } from 'node:querystring';
import { LRUCache } from 'lru-cache';
import type { Authorizer } from '../../../compat/acl/authorizer.ts';
import type { Asker, ResponseCount } from '../../../compat/wire/response-counts.ts';
import type { CopyFacts, Found } from './copy-facts.ts';
import { FoundNames } from './found-names.ts';
import { isMiss, slowMs, type Detail } from './outcomes.ts';
import { isUnrestricted } from '../../../compat/acl/access-control.ts';
import { flat } from '../../../src/kernel/flat-text.ts';

/** What a gateway remembers of names and attempts. */
const memoryBytesMax = 1024 * 1024;
/** A blocking query that returns sooner has not waited. */
const atOnceMs = 100;
/** Watchers behind one balancer send the same query, and each may find the same change waiting. */
const repeatsMin = 10;
/** A client that has lost a compare-and-set reads the key again. A free lock can be taken after a lock-delay of at most a minute. */
const stuckMs = { cas: 5000, lock: 75_000 } as const;

const listParameter = /[?&](?:recurse|keys)/;

/**
 * Tells what a client got beyond the status, and why. It asks only this gateway's copy and its own memory, and it must be called
 * when the response is counted: by the time of a report, a deleted service may be back.
 */
export class Causes {
  readonly #copy: CopyFacts;
  readonly #fleetMs: () => number;
  /** Names that existed once. Tombstones are removed after a while, and before the initial copy there are none. */
  readonly #existed = new LRUCache<string, true>({ maxSize: memoryBytesMax });
  readonly #foundNames = new FoundNames();
  /** By a client's attempt: how often it has ended in the same way, and since when. */
  readonly #attempts = new LRUCache<string, { times: number; readonly sinceMs: number }>({
    maxSize: memoryBytesMax,
  });

  constructor(copy: CopyFacts, fleetMs: () => number) {
    this.#copy = copy;
    this.#fleetMs = fleetMs;
  }

  /** Undefined: the outcome says it all. `asker` names a key or a service only if that is of this datacenter. */
  of(response: ResponseCount, outcome: string, asker: Asker): Detail | undefined {
    if (asker.isDenied === true) return 'denied';
    if (asker.failedWrite !== undefined) return this.#ofFailedWrite(asker, asker.failedWrite);
    if (isMiss(outcome)) return this.#ofMiss(response, asker);
    if (outcome !== 'ok') return undefined;
    if (!this.#copy.has(asker.key)) this.#remember(asker);
    this.#foundNames.add(response.kind, asker);
    if ((response.fromMs ?? 0) >= slowMs) return 'slow';
    const { head } = asker;
    if (head === undefined && response.kind !== 'dns') return undefined;
    if (this.#isBehind(response, asker)) return 'behind';
    if (this.#isSpinning(asker)) return 'at-once';
    const isFiltered = this.#isFiltered(response, asker);
    return isFiltered === undefined ? 'unchecked' : isFiltered ? 'filtered' : undefined;
  }

  #isBehind({ by }: ResponseCount, { head, key }: Asker): boolean {
    if (head?.lacksLeader === true || (by === 'gateway' && this.#copy.isLate(key))) return true;
    // The age of the catalog's copy includes its scan, which takes a minute in a large and healthy fleet.
    const includesScan = by === 'gateway' && key === undefined && this.#copy.servesCatalog;
    return head?.isLate === true && !includesScan;
  }

  #ofMiss(response: ResponseCount, asker: Asker): Detail | undefined {
    // The DNS handler counts a name that ACLs hide as `hidden`.
    if (response.kind !== 'dns' && this.#isFiltered(response, asker) !== false) return undefined;
    const state = this.#found(asker)?.state;
    const missed = this.#foundNames.missed(response.kind, asker);
    // Consul's response may be newer than the copy, and a key that Consul no longer has was deleted there.
    if (asker.key !== undefined && (state === 'live' || (missed === 'vanished' && response.by === 'consul')))
      return 'deleted';
    if (state === 'live') return missed;
    if (state === 'deleted') this.#remember(asker);
    // Without a copy, a service that is gone looks like one without a healthy instance.
    const seesAllInstances =
      response.kind === 'catalog-read' && asker.isNarrowed !== true && !/[?&]passing/.test(asker.url ?? '');
    if (state === undefined && asker.key === undefined && !seesAllInstances) return missed;
    return this.#existed.get(nameOf(asker) ?? '') === true ? 'deleted' : missed;
  }

  /** Undefined: not known. Consul tells no anonymous client, and its older versions tell nobody. */
  #isFiltered({ kind }: ResponseCount, asker: Asker): boolean | undefined {
    const { caller, head, key, service, url = '' } = asker;
    if (head?.isFiltered === true) return true;
    if (caller === undefined || isUnrestricted(caller) || (head === undefined && kind !== 'dns'))
      return false;
    // A single key is refused, not filtered.
    if (kind === 'kv-read' && !listParameter.test(url)) return false;
    if (head?.isFiltered === false && caller.accessorId !== '') return false;
    const { permissions } = caller;
    if (seesAll(permissions, kind, service) || (kind === 'dns' && service === undefined)) return false;
    // A prepared query may have a token of its own.
    const found = kind === 'query' ? undefined : this.#found(asker);
    if (found === undefined) return undefined;
    if (key !== undefined) return found.names.some((name) => !permissions.allows('key', name, 'read'));
    const seesService = permissions.allows('service', found.service ?? '', 'read');
    return found.names.some((node) => !seesService || !permissions.allows('node', node, 'read'));
  }

  #isSpinning({ blocked, head, host, token, url }: Asker): boolean {
    if (blocked === undefined || blocked.tookMs >= atOnceMs || head === undefined) return false;
    return (
      head.index === blocked.index ||
      this.#attempt(`${host} ${token} ${url} ${head.index}`).times >= repeatsMin
    );
  }

  /** `contended`: another client has won, as far as this gateway can tell. */
  #ofFailedWrite(
    { host, token, datacenter }: Asker,
    { key, index }: NonNullable<Asker['failedWrite']>,
  ): Detail {
    const known = datacenter === undefined ? this.#copy.versionOf(key) : undefined;
    const lastsFor = (ms: number, what: unknown): boolean =>
      this.#fleetMs() - this.#attempt(`${host} ${token} ${key} ${String(what)}`).sinceMs >= ms;
    if (index !== undefined && index > 0)
      return known?.mayHaveHad(index) === false || lastsFor(stuckMs.cas, index) ? 'false' : 'contended';
    // A lock, or the creation of a key.
    const isTaken = known === undefined || (index === undefined ? known.isLocked : known.isLive);
    return isTaken || !lastsFor(stuckMs.lock, `at ${known.index}`) ? 'contended' : 'false';
  }

  #attempt(name: string): { readonly times: number; readonly sinceMs: number } {
    const attempt = this.#attempts.get(name) ?? { times: 0, sinceMs: this.#fleetMs() };
    if (attempt.times++ === 0) this.#attempts.set(flat(name), attempt, { size: bytesOf(name) });
    return attempt;
  }

  #found({ key, service, url = '' }: Asker): Found | undefined {
    if (key !== undefined) return this.#copy.keys(unescape(key), listParameter.test(url));
    return service === undefined ? undefined : this.#copy.service(unescape(service));
  }

  #remember(asker: Asker): void {
    const name = nameOf(asker);
    if (name !== undefined && this.#existed.get(name) === undefined)
      this.#existed.set(flat(name), true, { size: bytesOf(name) });
  }
}

function seesAll(permissions: Authorizer, kind: string, service: string | undefined): boolean {
  if (kind === 'kv-read') return permissions.allowsEvery('key', 'read');
  if (!permissions.allowsEvery('node', 'read')) return false;
  return service === undefined
    ? permissions.allowsEvery('service', 'read')
    : permissions.allows('service', unescape(service), 'read');
}

function nameOf({ key, service }: Asker): string | undefined {
  if (key !== undefined) return `key ${key}`;
  return service === undefined ? undefined : `service ${service.toLowerCase()}`;
}

function bytesOf(name: string): number {
  return 2 * name.length + 100;
}
