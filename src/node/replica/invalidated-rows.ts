import type { OriginId } from '../../crdt/log-entry.ts';
import { headOf, parseRanges } from '../../crdt/seq-ranges.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../../state/kinds.ts';
import { rowsInPages } from '../../state/scan-rows.ts';
import type { Row } from '../../state/store.ts';
import type { ZoneValue } from '../../state/values.ts';
import { externalNodes, grantKey, type Zone, type Zones } from '../../state/zones/zones.ts';
import type { Origin } from './origins.ts';
import type { ReplicaCore } from './replica-core.ts';

/** A stored register that is a conflict now, with its origin and the zone that it violates. */
export interface InvalidatedRow {
  readonly row: Row;
  readonly origin: Origin;
  readonly zone: Zone;
}

/**
 * Finds the stored registers that have become conflicts through new grants. Their writers logged them beyond the fence of a
 * grant, or under a grant that lost against another. They stay in the state until the zone's owner writes its value (see
 * `FollowUpWrites`).
 */
export function invalidatedRows(core: ReplicaCore, before: Zones): readonly InvalidatedRow[] {
  const search = new Search(core);
  for (const { prefix } of core.zones.list) {
    const zone = core.zones.get(prefix) as Zone;
    // A zone that is split off inherits the history of the enclosing one, which was searched already.
    searchBehindFences(search, core, zone, before.enclosing(prefix));
    if (hasNewUnawareGrants(core, zone, before)) searchUnawareGrants(search, core, zone, before);
  }
  const voidedBefore = new Set(before.voidedGrants().map(({ prefix, term }) => `${term} ${prefix}`));
  for (const { prefix, term, ownerId, lent } of core.zones.voidedGrants()) {
    if (voidedBefore.has(`${term} ${prefix}`)) continue;
    const writers = lent === true ? core.origins.all() : core.origins.ofNode(ownerId);
    for (const origin of writers) search.log(origin, 1, [term]);
  }
  return search.finish();
}

/** Records that rows of a term are stored without its grant. A transfer of whole state can cause that. */
export function noteUngranted({ store }: ReplicaCore, term: number): void {
  store.setMeta(ungranted(term), '1');
}

function ungranted(term: number): string {
  return `ungranted-term:${term}`;
}

/** Collects the conflicts among the rows that it is given. */
class Search {
  readonly #found = new Map<string, InvalidatedRow>();
  /** For each log that is to be read, the first seq to search for each term. */
  readonly #logs = new Map<Origin, Map<number, number>>();
  readonly #core: ReplicaCore;

  constructor(core: ReplicaCore) {
    this.#core = core;
  }

  row(origin: Origin, row: Row): void {
    const { kind, key, term, seq } = row;
    const writer = { origin: origin.id, seq, nodeId: origin.nodeId };
    const verdict = this.#core.zones.judge(kind, key, term, writer);
    if (verdict.kind === 'over') this.#found.set(`${kind} ${key}`, { row, origin, zone: verdict.zone });
  }

  /** Makes `finish` search the remaining rows of a log from a seq on, of these terms only. */
  log(origin: Origin, fromSeq: number, terms: readonly number[]): void {
    const firstSeqs = this.#logs.get(origin) ?? new Map<number, number>();
    for (const term of terms) firstSeqs.set(term, Math.min(fromSeq, firstSeqs.get(term) ?? Infinity));
    this.#logs.set(origin, firstSeqs);
  }

  /** Reads each log once. A new gateway gets the grants of all zones at once, and most of them share their history. */
  finish(): readonly InvalidatedRow[] {
    for (const [origin, firstSeqs] of this.#logs) {
      const fromSeq = Math.min(...firstSeqs.values());
      for (const row of this.#core.store.byDots(origin.ref, fromSeq, Number.MAX_SAFE_INTEGER)) {
        if (row.seq >= (firstSeqs.get(row.term) ?? Infinity)) this.row(origin, row);
      }
    }
    return [...this.#found.values()];
  }

  /** What these origins logged behind the fences of a grant. */
  behindFences(grant: ZoneValue, origins: readonly Origin[], terms: readonly number[]): void {
    for (const origin of origins) {
      const fence = grant.fences?.find((each) => each.origin === origin.id);
      this.log(origin, fence === undefined ? 1 : headOf(parseRanges(fence.seen)) + 1, terms);
    }
  }
}

/**
 * Searches behind the fences of takeovers, and of grants that take a lent zone back, if they are new in the zone's
 * history.
 */
function searchBehindFences(
  search: Search,
  core: ReplicaCore,
  { chain }: Zone,
  before: Zone | undefined,
): void {
  const known = new Set(before?.chain.map(grantKey));
  const lastNew = chain.findLastIndex((grant) => !known.has(grantKey(grant)));
  chain.forEach((grant, i) => {
    const former = chain[i + 1];
    if (i > lastNew || former === undefined) return;
    if (former.lent === true && grant.lent !== true) {
      // While the zone was lent, any gateway may have relayed Consul's values, under any of its terms.
      const earlier = chain.slice(i + 1);
      const end = earlier.findIndex(({ lent }) => lent !== true);
      const lentTerms = (end < 0 ? earlier : earlier.slice(0, end)).map(({ term }) => term);
      search.behindFences(grant, core.origins.all(), lentTerms);
    }
    if (grant.cause === 'taken-over') {
      search.behindFences(grant, core.origins.ofNode(former.ownerId), [former.term]);
    }
  });
}

/** Whether new grants show that owners of other zones may have written in this zone without knowing of it. */
function hasNewUnawareGrants(core: ReplicaCore, zone: Zone, before: Zones): boolean {
  const unaware = core.zones.unawareGrants(zone).length;
  if (unaware === 0) return false;
  const zoneBefore = before.get(zone.value.prefix);
  if (zoneBefore === undefined || unaware > before.unawareGrants(zoneBefore).length) return true;
  const known = new Set(zoneBefore.chain.map(({ term }) => term));
  return zone.chain.some(({ term }) => !known.has(term));
}

function searchUnawareGrants(search: Search, core: ReplicaCore, zone: Zone, before: Zones): void {
  const { prefix } = zone.value;
  // Reading the whole root zone would take too long. Rows that were written in it under voided grants are found through their
  // writer's log.
  if (prefix === '') return;
  // Rows of a term that had ended earlier were found then, or were set aside on arrival. So a step of a migration needs no search
  // of all keys, unless a zone below has returned its keys to this zone.
  const hasSameKeys =
    prefix !== externalNodes && before.list.every((each) => core.zones.get(each.prefix) !== undefined);
  const wasOver = ({ term, ownerId }: ZoneValue): boolean =>
    hasSameKeys &&
    before.get(prefix)?.chain.every((grant) => grant.term !== term) === true &&
    before.judge(Kind.kv, prefix, term, { origin: '' as OriginId, seq: 0, nodeId: ownerId }).kind === 'over';
  // Log entries are deferred until their grant arrives. So no stored row has the term of a new grant, unless it came with whole
  // state.
  const termsBefore = new Set(before.grantsOver(prefix).map(({ term }) => term));
  const isUnused = ({ term }: ZoneValue): boolean =>
    hasSameKeys && !termsBefore.has(term) && core.store.getMeta(ungranted(term)) === undefined;
  const terms = new Set(
    core.zones
      .unawareGrants(zone)
      .filter((grant) => !wasOver(grant) && !isUnused(grant))
      .map(({ term }) => term),
  );
  if (terms.size === 0) return;
  for (const row of rowsIn(core, prefix)) {
    const origin = core.origins.ofRow(row);
    if (terms.has(row.term) && origin !== undefined) search.row(origin, row);
  }
}

/** The rows that a zone of this prefix can have, including those in zones below it. */
function* rowsIn(core: ReplicaCore, prefix: string): Iterable<Row> {
  yield* core.store.range(Kind.migration, '', undefined);
  if (prefix !== externalNodes) {
    yield* rowsInPages(core.store, Kind.kv, prefix, prefixEnd(prefix));
    return;
  }
  for (const kind of [Kind.node, Kind.service, Kind.check, Kind.coordinate, Kind.preparedQuery]) {
    yield* core.store.range(kind, '', undefined);
  }
}
