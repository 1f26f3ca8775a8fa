import type { ZoneValue } from '../../src/state/values.ts';
import { neverProvedMs } from '../wire/freshness.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { Freshness } from './fleet-port.ts';
import { isOfEveryGateway, zonesInScope } from './zones-in-scope.ts';

export interface FreshnessSource {
  /** Node id of this gateway. */
  readonly nodeId: string;
  /** Whether this gateway serves as the leader of a group. If omitted: never. */
  readonly leads?: (ownerId: string) => boolean;
  /** Monotonic, milliseconds. */
  readonly monoMs: () => number;
  /** The grants in force. Must be a new array after every change. */
  readonly zones: () => readonly ZoneValue[];
  /** Node ids of the live members, this gateway included. Must be a new array after every change. */
  readonly live: () => readonly string[];
  /**
   * When this replica was last proved to have all that the gateway wrote, on the clock of `monoMs`; undefined if not
   * since the start.
   */
  readonly provedAtMs: (nodeId: string) => number | undefined;
  /** Whether `provedAtMs` may count entries that readers do not see yet, since they are not on disk. */
  readonly isAhead: () => boolean;
  /** The region of a gateway or group, and the ids of the groups that write. Only regional scopes need them. */
  readonly regionOf?: (id: string) => string | undefined;
  readonly groups?: () => readonly string[];
  /** Whether the gateway can be reached. */
  readonly reachable: (nodeId: string) => boolean;
}

/**
 * How long the result for a scope of several gateways is reused. The reused proof may be older than the newest one,
 * so the response never claims too much.
 */
const keptMs = 100;

const own: Freshness = { knownLeader: true, lastContactMs: 0 };
const nobody: Freshness = { knownLeader: false, lastContactMs: 0 };

interface Proof {
  readonly atMs: number;
  readonly provedAtMs: number | undefined;
  readonly knownLeader: boolean;
}

/**
 * Computes the freshness of reads. It runs for every read: a read of one key costs one search in the zones, or none
 * if this gateway owns all zones.
 */
export class ZoneFreshness {
  readonly #source: FreshnessSource;
  #zones: readonly ZoneValue[] | undefined;
  #live: readonly string[] | undefined;
  /** Whether this gateway owns all zones and is the only live one. */
  #alone = false;
  readonly #proofs = new Map<string, Proof>();
  /** By node id: what `provedAtMs` returned at `#keptAtMs`. */
  #kept = new Map<string, number | undefined>();
  #keptAtMs = -Infinity;

  constructor(source: FreshnessSource) {
    this.#source = source;
  }

  /** Notes the proofs, for the times when Consul is ahead. */
  keepProofs(): void {
    const { monoMs, zones, live, provedAtMs, isAhead } = this.#source;
    if (isAhead() || monoMs() - this.#keptAtMs < keptMs) return;
    this.#keptAtMs = monoMs();
    const writers = [...zones().map(({ ownerId }) => ownerId), ...live(), ...(this.#source.groups?.() ?? [])];
    this.#kept = new Map(writers.map((nodeId) => [nodeId, provedAtMs(nodeId)]));
  }

  of(scope: ReadScope): Freshness {
    const zones = this.#source.zones();
    const live = this.#source.live();
    if (zones !== this.#zones || live !== this.#live) this.#look(zones, live);
    if (this.#alone) return own;
    if (zones.length === 0) return nobody;
    const proof = this.#proof(scope, zones, live);
    if (proof === undefined) return own;
    const { provedAtMs, knownLeader } = proof;
    const ageMs = provedAtMs === undefined ? neverProvedMs : this.#source.monoMs() - provedAtMs;
    return { knownLeader, lastContactMs: Math.max(0, Math.ceil(ageMs)), remote: true };
  }

  #look(zones: readonly ZoneValue[], live: readonly string[]): void {
    const { nodeId } = this.#source;
    this.#zones = zones;
    this.#live = live;
    this.#alone =
      zones.length > 0 &&
      zones.every(({ ownerId }) => ownerId === nodeId) &&
      live.every((member) => member === nodeId);
    this.#proofs.clear();
  }

  /** The proof for a scope; undefined if the scope is entirely this gateway's own. */
  #proof(scope: ReadScope, zones: readonly ZoneValue[], live: readonly string[]): Proof | undefined {
    if (scope.kind === 'key') {
      const owner = zonesInScope(zones, scope)[0]?.ownerId;
      if (owner === undefined) return this.#take([], []);
      return this.#isOwn(owner) ? undefined : this.#take([owner], []);
    }
    const region = scope.kind === 'prefix' ? undefined : scope.region;
    const name = scope.kind === 'prefix' ? `p${scope.prefix}` : `r${region ?? ''}`;
    const kept = this.#proofs.get(name);
    if (kept !== undefined && this.#source.monoMs() - kept.atMs < keptMs) return kept;
    const { nodeId, groups, regionOf } = this.#source;
    const counts = (id: string): boolean => region === undefined || regionOf?.(id) === region;
    const owners = [
      ...zonesInScope(zones, scope).map(({ ownerId }) => ownerId),
      ...(region === undefined ? [] : [nodeId, ...(groups?.() ?? [])]),
    ].filter(counts);
    const writers = isOfEveryGateway(scope) ? live.filter(counts) : [];
    if (owners.length > 0 && owners.every(this.#isOwn) && writers.every(this.#isOwn)) return undefined;
    const proof = this.#take(owners, writers);
    // Clients choose the prefixes, so their number must be bounded.
    if (this.#proofs.size >= proofsMax) this.#proofs.clear();
    this.#proofs.set(name, proof);
    return proof;
  }

  readonly #isOwn = (id: string): boolean => id === this.#source.nodeId || this.#source.leads?.(id) === true;

  /** The oldest proof among these gateways, and whether all owners can be reached. */
  #take(owners: readonly string[], writers: readonly string[]): Proof {
    const { monoMs, provedAtMs, isAhead, reachable } = this.#source;
    let oldest: number | undefined = monoMs();
    for (const member of new Set([...owners, ...writers])) {
      if (this.#isOwn(member) || oldest === undefined) continue;
      const proved = isAhead() ? this.#kept.get(member) : provedAtMs(member);
      oldest = proved === undefined ? undefined : Math.min(oldest, proved);
    }
    const knownLeader =
      owners.length > 0 && owners.every((member) => this.#isOwn(member) || reachable(member));
    return { atMs: monoMs(), provedAtMs: oldest, knownLeader };
  }
}

/** Highest number of scopes remembered. The value is an estimate. */
const proofsMax = 1024;
