import type { OriginId } from '../../crdt/log-entry.ts';
import { headOf, parseRanges } from '../../crdt/seq-ranges.ts';
import { isCatalog, isInExternalNodes, isInZone, Kind, ownNodeTerm } from '../kinds.ts';
import { subjectOf } from '../migration/rules.ts';
import type { ReadView, Row } from '../store.ts';
import { decodeValue, type ZoneValue } from '../values.ts';

/**
 * The zone of external nodes: catalog nodes that are not gateways. It is no prefix of keys; a key that starts with
 * this text is an ordinary key of the root zone. Until the zone is granted, the owner of the root zone has it.
 */
export const externalNodes = '\u0001external-nodes';

/** Separates prefix and term in the key of a grant's register. */
export const zoneSeparator = '\u0001';

/**
 * A zone: the grant in force, and the chain of grants that led to it. `chain` starts with `value`, which was made
 * under the next one, and so on back to the founding grant.
 */
export interface Zone {
  readonly value: ZoneValue;
  readonly chain: readonly ZoneValue[];
}

/** Whether the writer of a record was allowed to write it, as far as this gateway knows the grants. */
export type WriterStanding =
  | { readonly kind: 'legitimate' }
  /** Written under a grant that has not arrived at this gateway. */
  | { readonly kind: 'unknown' }
  /** Its writer did not own the zone at that term. This is a defect of the writer. */
  | { readonly kind: 'stranger' }
  /** Written by an owner after the fence of the next grant, as a takeover may cause. The record is a conflict. */
  | { readonly kind: 'over'; readonly zone: Zone };

const legitimate: WriterStanding = { kind: 'legitimate' };
const unknown: WriterStanding = { kind: 'unknown' };
const stranger: WriterStanding = { kind: 'stranger' };

/** Who wrote a record: the id of its log entry, and the node id of the gateway that logged it. */
export interface Writer {
  readonly origin: OriginId;
  readonly seq: number;
  readonly nodeId: string;
}

/**
 * Who may write which key. Zones delegate like DNS: the zone with the longest prefix that a key starts with decides.
 *
 * All grants ever made are kept, so the result does not depend on the order in which they arrive:
 *
 * - of the valid grants of one prefix, the one with the highest term is in force;
 * - a takeover is valid, and so is the founding grant;
 * - a delegation is valid if it was made under a grant in the chain of its zone, before a takeover ended that grant:
 *   the log entry of the delegation is within the takeover's fence.
 *
 * While a zone is lent (`ZoneValue.lent`), Consul owns its keys, and any gateway may log what Consul wrote, up to the fence of the
 * grant that takes the zone back. A lent zone may change its owner; the grants before and after then count as one.
 *
 * Different owners never have equal terms (`nextTerm`). So when operators on two sides of a partition both take a
 * zone over, one of the two grants is in force everywhere once both are known, and what was written under the other
 * one is a conflict.
 */
export class Zones {
  /** The grants in force, ordered by prefix. */
  readonly list: readonly ZoneValue[];
  readonly #grants = new Map<string, ZoneValue[]>();
  #everGranted: ReadonlySet<string> | undefined;
  #everLent = false;
  readonly #zones = new Map<string, Zone>();
  /** Lengths of the prefixes of all zones of keys, longest first. */
  readonly #lengths: readonly number[];

  constructor(grants: Iterable<ZoneValue>) {
    for (const grant of grants) {
      this.#everLent ||= grant.lent === true;
      const existing = this.#grants.get(grant.prefix);
      if (existing === undefined) this.#grants.set(grant.prefix, [grant]);
      else existing.push(grant);
    }
    // Enclosing zones first: whether a delegation is valid depends on the chain of the zone that it was made in.
    const prefixes = [...this.#grants.keys()].toSorted((a, b) => a.length - b.length);
    for (const prefix of prefixes) this.#resolve(prefix);
    const found = prefixes.filter((prefix) => this.#zones.has(prefix));
    this.list = found.toSorted().map((prefix) => (this.#zones.get(prefix) as Zone).value);
    const lengths = new Set(found.filter((prefix) => prefix !== externalNodes).map(({ length }) => length));
    this.#lengths = [...lengths].toSorted((a, b) => b - a);
  }

  /** Node ids of all gateways that were ever granted a zone. */
  get everGranted(): ReadonlySet<string> {
    this.#everGranted ??= new Set([...this.#grants.values()].flat().map(({ ownerId }) => ownerId));
    return this.#everGranted;
  }

  /** Whether any zone was ever lent to Consul in a migration. */
  get everLent(): boolean {
    return this.#everLent;
  }

  /** The zone of exactly this prefix. */
  get(prefix: string): Zone | undefined {
    return this.#zones.get(prefix);
  }

  /** The zone that a key belongs to. */
  ofKey(key: string): Zone | undefined {
    for (const length of this.#lengths) {
      if (length > key.length) continue;
      const prefix = key.slice(0, length);
      const zone = prefix === externalNodes ? undefined : this.#zones.get(prefix);
      if (zone !== undefined) return zone;
    }
    return undefined;
  }

  /** The zone of external nodes. */
  ofExternalNodes(): Zone | undefined {
    return this.#zones.get(externalNodes) ?? this.#zones.get('');
  }

  /**
   * The zone that a prefix belongs to, which may be the zone of exactly this prefix, and all zones below the prefix.
   */
  under(prefix: string): readonly Zone[] {
    const zones = this.list.filter((zone) => zone.prefix !== externalNodes && zone.prefix !== prefix);
    const below = zones.filter((zone) => zone.prefix.startsWith(prefix));
    const own = this.ofKey(prefix);
    return [
      ...(own === undefined ? [] : [own]),
      ...below.map((zone) => this.#zones.get(zone.prefix) as Zone),
    ];
  }

  /** The zone that a register belongs to; undefined for kinds that are in no zone. */
  ofRegister(kind: Kind, key: string): Zone | undefined {
    if (kind === Kind.kv) return this.ofKey(key);
    if (kind !== Kind.migration) return isInExternalNodes(kind) ? this.ofExternalNodes() : undefined;
    const { of, prefix } = subjectOf(key);
    return of === 'catalog' ? this.ofExternalNodes() : this.ofKey(prefix);
  }

  /** The term for what Consul writes to a register; undefined if the register is not lent to Consul. */
  lentTerm(kind: Kind, key: string): number | undefined {
    const zone = this.ofRegister(kind, key);
    return zone !== undefined && lends(zone.value, kind) ? zone.value.term : undefined;
  }

  /** Whether a register was relayed under this term, and has been lent to Consul ever since. */
  isLentSince(kind: Kind, key: string, term: number): boolean {
    const first = this.ofRegister(kind, key)?.chain.find(
      (grant) => grant.term === term || !lends(grant, kind),
    );
    return first !== undefined && lends(first, kind);
  }

  /**
   * Grants that are no longer valid: they are missing from the chain of the zone that they were made in, and that
   * chain is completely known.
   */
  voidedGrants(): readonly ZoneValue[] {
    return [...this.#grants].flatMap(([prefix, grants]) => {
      const zone = this.enclosing(prefix);
      if (zone === undefined || !isComplete(zone)) return [];
      return grants.filter((grant) => !zone.chain.includes(grant) && this.#isDecided(grant));
    });
  }

  /** The zone that a new grant of this prefix would be made in: the one to be granted, or the enclosing one. */
  enclosing(prefix: string): Zone | undefined {
    return prefix === externalNodes ? this.ofExternalNodes() : this.ofKey(prefix);
  }

  /** All grants of this prefix and of the prefixes that enclose it. */
  grantsOver(prefix: string): readonly ZoneValue[] {
    return [...this.#grants].flatMap(([existing, grants]) => (covers(existing, prefix) ? grants : []));
  }

  /**
   * Grants over this zone whose owners may have written in it without knowing its present chain: a takeover lies
   * between them and the last grant that they share with the chain. (A gateway that was delegated a zone had
   * received all earlier grants.) Lent grants always count, because any gateway may have written under them.
   */
  unawareGrants({ value, chain }: Zone): readonly ZoneValue[] {
    return this.grantsOver(value.prefix).filter((grant) => {
      if (chain.includes(grant)) return false;
      if (lends(grant, value.prefix === externalNodes ? Kind.node : Kind.kv)) return true;
      for (let link: ZoneValue | undefined = grant; link !== undefined;) {
        const shared = chain.indexOf(link);
        if (shared >= 0) return chain.slice(0, shared).some(({ cause }) => cause === 'taken-over');
        if (link.cause === 'taken-over') return true;
        link = link.basis && this.#grant(link.basis);
      }
      return true;
    });
  }

  /** The highest term of all known grants over this prefix. */
  highestTerm(prefix: string): number {
    return this.grantsOver(prefix).reduce((highest, { term }) => Math.max(highest, term), 0);
  }

  /** Judges a record that another gateway logged. */
  judge(kind: number, key: string, term: number, writer: Writer): WriterStanding {
    // Term 0 is Consul's word outside of any migration. Consul is its one writer, so any gateway may log
    // it.
    if (!isInZone(kind) || term === 0) return legitimate;
    // Which gateway owns a node is known only from the node's own register. Until that has arrived, the later
    // write wins, as it would afterwards.
    if (term === ownNodeTerm && isCatalog(kind)) return legitimate;
    const zone = this.ofRegister(kind as Kind, key);
    if (zone === undefined) return unknown;
    const at = zone.chain.findIndex((grant) => grant.term === term);
    if (at < 0) {
      const voided = this.#grantOver(kind, key, term);
      if (voided === undefined || !this.#isDecided(voided) || !isComplete(zone)) return unknown;
      return voided.ownerId === writer.nodeId || lends(voided, kind) ? { kind: 'over', zone } : stranger;
    }
    const grant = zone.chain[at] as ZoneValue;
    const isLent = lends(grant, kind);
    if (grant.ownerId !== writer.nodeId && !isLent) return stranger;
    const next = isLent ? zone.chain.findLastIndex((each, i) => i < at && !lends(each, kind)) : at - 1;
    const successor = zone.chain[next];
    if (successor === undefined || isWithin(successor, writer)) return legitimate;
    return { kind: 'over', zone };
  }

  #resolve(prefix: string): void {
    const grants = (this.#grants.get(prefix) ?? []).toSorted((a, b) => b.term - a.term);
    const inForce = grants.find((grant) => this.#stands(grant));
    if (inForce === undefined) return;
    this.#zones.set(prefix, { value: inForce, chain: this.#chain(inForce) });
  }

  #stands(grant: ZoneValue): boolean {
    const { basis, by } = grant;
    if (basis === undefined || grant.cause === 'taken-over') return true;
    if (basis.prefix === grant.prefix) {
      const before = this.#grant(basis);
      return before !== undefined && this.#stands(before);
    }
    const chain = this.#resolvedEnclosing(grant.prefix)?.chain ?? [];
    const at = chain.findIndex(({ prefix, term }) => prefix === basis.prefix && term === basis.term);
    if (at < 0) return false;
    const successor = chain[at - 1];
    return successor === undefined || (by !== undefined && isWithin(successor, by));
  }

  /** The enclosing zone. Zones with shorter prefixes are resolved already. */
  #resolvedEnclosing(prefix: string): Zone | undefined {
    if (prefix === externalNodes) return this.#zones.get('');
    for (let length = prefix.length - 1; length >= 0; length--) {
      const zone = this.#zones.get(prefix.slice(0, length));
      if (zone !== undefined) return zone;
    }
    return undefined;
  }

  #chain(grant: ZoneValue): readonly ZoneValue[] {
    const chain = [grant];
    for (let basis = grant.basis; basis !== undefined;) {
      const before = this.#grant(basis);
      if (before === undefined || chain.includes(before)) break;
      chain.push(before);
      basis = before.basis;
    }
    return chain;
  }

  #grant({ prefix, term }: { readonly prefix: string; readonly term: number }): ZoneValue | undefined {
    return this.#grants.get(prefix)?.find((grant) => grant.term === term);
  }

  /** A known grant over a register with this term, in the chain of its zone or not. */
  #grantOver(kind: number, key: string, term: number): ZoneValue | undefined {
    const subject =
      kind === Kind.migration ? subjectOf(key) : { of: kind === Kind.kv ? 'kv' : 'catalog', prefix: key };
    for (const [prefix, grants] of this.#grants) {
      const over =
        subject.of === 'kv'
          ? prefix !== externalNodes && subject.prefix.startsWith(prefix)
          : covers(prefix, externalNodes);
      const grant = over ? grants.find((each) => each.term === term) : undefined;
      if (grant !== undefined) return grant;
    }
    return undefined;
  }

  /** Whether the grant that this one was made under is known, so that its validity can be decided. */
  #isDecided(grant: ZoneValue): boolean {
    return grant.basis === undefined || this.#grant(grant.basis) !== undefined;
  }
}

/** Whether every grant of the chain is known, back to the founding one. */
export function isComplete({ chain }: Zone): boolean {
  return chain.at(-1)?.basis === undefined;
}

/**
 * Whether a grant lends registers of a kind to Consul in a migration: keys, catalog entries and prepared queries, never
 * the migration's own rules. All but keys are lent only with the zone of external nodes itself.
 */
export function lends({ prefix, lent }: ZoneValue, kind: number): boolean {
  if (lent !== true) return false;
  return isInExternalNodes(kind) ? prefix === externalNodes : kind === Kind.kv;
}

function covers(prefix: string, other: string): boolean {
  if (other === externalNodes) return prefix === externalNodes || prefix === '';
  return prefix !== externalNodes && other.startsWith(prefix);
}

/** Whether a log entry is within the fence of the grant that ended its writer's ownership. */
function isWithin(
  successor: ZoneValue,
  { origin, seq }: { readonly origin: OriginId; readonly seq: number },
): boolean {
  const fence = successor.fences?.find((each) => each.origin === origin);
  return fence !== undefined && seq <= headOf(parseRanges(fence.seen));
}

/**
 * The key of a grant's register. That of a founding grant is the prefix alone, as in the first version of the
 * format.
 */
export function grantKey({ prefix, term, basis }: Pick<ZoneValue, 'prefix' | 'term' | 'basis'>): string {
  return basis === undefined ? prefix : `${prefix}${zoneSeparator}${term}`;
}

/** As `Zones.ofKey`, on a plain list of zones. */
export function zoneOfKey<Z extends Pick<ZoneValue, 'prefix'>>(
  zones: readonly Z[],
  key: string,
): Z | undefined {
  let best: Z | undefined;
  for (const zone of zones) {
    if (zone.prefix === externalNodes || !key.startsWith(zone.prefix)) continue;
    if (best === undefined || zone.prefix.length > best.prefix.length) best = zone;
  }
  return best;
}

/** As `Zones.under`, on a plain list of zones. */
export function zonesUnder<Z extends Pick<ZoneValue, 'prefix'>>(
  zones: readonly Z[],
  prefix: string,
): readonly Z[] {
  const own = zoneOfKey(zones, prefix);
  const below = zones.filter(
    (zone) => zone !== own && zone.prefix !== externalNodes && zone.prefix.startsWith(prefix),
  );
  return own === undefined ? below : [own, ...below];
}

export function zoneValue(row: Row): ZoneValue {
  return decodeValue<ZoneValue>(row.value as Uint8Array);
}

export function readGrants(view: ReadView): readonly ZoneValue[] {
  const grants: ZoneValue[] = [];
  for (const row of view.range(Kind.zone, '', undefined)) if (row.value !== null) grants.push(zoneValue(row));
  return grants;
}

/** The grants in force, ordered by prefix. */
export function readZones(view: ReadView): readonly ZoneValue[] {
  return new Zones(readGrants(view)).list;
}
