import { gatewayKey } from '../../../migration/consul/rules/gateway-keys.ts';
import { groupOrigin } from '../../../src/state/groups.ts';
import { isReplicated, Kind } from '../../../src/state/kinds.ts';
import type { GatewayMachine } from '../../../src/node/gateway-machine.ts';
import type { Row } from '../../../src/state/store.ts';
import { zoneOfKey } from '../../../src/state/zones/zones.ts';
import { readReplica } from './clients.ts';
import { epochUs } from './clock.ts';
import type { Change, Disk } from './disk.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { isAbove, registerName, rowText } from './ledger.ts';
import { relayProblem } from './relay-checks.ts';

interface Life {
  /** How often the gateway was restored from a backup. */
  number: number;
  readonly beganMs: number[];
  highestIndex: number;
  /** The newest version of each register that this gateway has had, tombstones included. */
  newest: Map<string, Row>;
  /** Highest incarnation that this process has seen of each member. */
  incarnations: Map<string, number>;
  ownIncarnation: number;
  /** How often it had ticked at the last inspection. */
  ticks: number;
  startedMs: number;
  /** How far it had shown the group's log before it lost a merge. */
  shownSeq: number;
}

/** Ticks between two inspections, which are 250 ms apart. A gateway ticks at most once per millisecond. */
const ticksMax = 245;

/** Above the skew and the small steps of all clocks, and below the large steps, of which there is one at a time. */
const aheadUsMax = 300e6;

/** Only the first problems are kept, since later ones follow from them. */
const problemsMax = 20;

/** Checks what must hold at any time: at every commit, and in periodic inspections. */
export class Observer {
  readonly problems: string[] = [];
  readonly #fleet: Fleet;
  readonly #lives = new Map<SimGateway, Life>();
  /** By zone and term: the gateway that accepted writes. */
  readonly #owners = new Map<string, string>();
  readonly #inspections: ((gateway: SimGateway) => void)[] = [];
  readonly #lastChecks: (() => string | false)[] = [];
  #freshnessChecks = 0;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  get freshnessChecks(): number {
    return this.#freshnessChecks;
  }

  problem(text: string): void {
    this.#fleet.log(`PROBLEM ${text}`);
    if (this.problems.length < problemsMax)
      this.problems.push(`at ${this.#fleet.nowMs.toFixed(3)} ms: ${text}`);
  }

  /** Adds a check of each running gateway, which is made at every inspection and in the end. */
  inspectAlso(inspect: (gateway: SimGateway) => void): void {
    this.#inspections.push(inspect);
  }

  /** Adds a check that the healed fleet must pass sooner or later. It returns its problem. */
  atEnd(check: () => string | false): void {
    this.#lastChecks.push(check);
  }

  /** The problem of the first check of `atEnd` that does not pass yet. */
  difference(): string | undefined {
    return this.#lastChecks.map((check) => check()).find((text) => text !== false);
  }

  /** Makes the checks of `inspectAlso` once more. */
  end(): void {
    for (const gateway of this.#fleet.up) for (const inspect of this.#inspections) inspect(gateway);
  }

  /** Checks a gateway's notice. Only a gateway whose disk was replaced may find that it is older than its log. */
  said(gateway: SimGateway, text: string): void {
    if (text.includes('this database is older') && !this.wasRestored(gateway.nodeId))
      this.problem(`${gateway.name} has its own disk, and says: ${text}`);
  }

  /** Checks the commits of a disk from now on. */
  follow(gateway: SimGateway, disk: Disk): void {
    disk.onCommit = (changes) => this.#onCommit(gateway, changes);
    if (!this.#lives.has(gateway)) {
      this.#lives.set(gateway, {
        number: 0,
        beganMs: [0],
        highestIndex: 0,
        newest: new Map(),
        incarnations: new Map(),
        ownIncarnation: 0,
        ticks: 0,
        startedMs: 0,
        shownSeq: 0,
      });
    }
  }

  started(gateway: SimGateway): void {
    const life = this.#life(gateway);
    life.incarnations = new Map();
    life.startedMs = this.#fleet.nowMs;
    const incarnation = gateway.machine?.swim.self.incarnation ?? 0;
    if (incarnation < life.ownIncarnation) {
      this.problem(`${gateway.name} starts with incarnation ${incarnation}, and had ${life.ownIncarnation}`);
    }
    this.committed(gateway);
  }

  /** A gateway's disk is about to be restored. Some writes may be lost, and indexes may fall. */
  restoring(gateway: SimGateway): void {
    const life = this.#life(gateway);
    life.number += 1;
    life.beganMs.push(this.#fleet.nowMs);
    life.highestIndex = 0;
    life.newest = new Map();
    life.ownIncarnation = life.shownSeq = 0;
    for (const { machine } of this.#fleet.up) {
      this.#fleet.excuseOwned(gateway, machine?.replica.zones ?? []);
    }
  }

  /** Its index falls until the slot is merged again. Readers must not notice: see `mayRead`. */
  losesMerge(gateway: SimGateway): void {
    const life = this.#life(gateway);
    this.#fleet.log(`${gateway.name} loses a merge`);
    life.highestIndex = 0;
    life.shownSeq = Math.max(life.shownSeq, this.#groupSeq(gateway));
  }

  /** False while the gateway refuses reads, and where it may go backwards: it has waited in vain for a merge that it lost. */
  mayRead(gateway: SimGateway): boolean {
    const { startedMs, shownSeq } = this.#life(gateway);
    const isMerged = this.#groupSeq(gateway) >= shownSeq && !gateway.process.loop.isFlushing;
    if (isMerged) this.#life(gateway).shownSeq = 0;
    const isExcused = shownSeq > 0 && !isMerged && this.#fleet.nowMs - startedMs > 4900;
    return gateway.process.port.isComplete && !isExcused;
  }

  #groupSeq(gateway: SimGateway): number {
    return this.#fleet.seenUpTo(gateway, groupOrigin(this.#fleet.group.id));
  }

  /** Whether the gateway had a tombstone of this register, and has removed it. */
  hasCollected(gateway: SimGateway, register: Pick<Row, 'kind' | 'key'>): boolean {
    const wasDeleted = this.#life(gateway).newest.get(registerName(register))?.value === null;
    return wasDeleted && gateway.store.get(register.kind, register.key) === undefined;
  }

  wasRestored(nodeId: string): boolean {
    return [...this.#lives].some(([gateway, { number }]) => gateway.nodeId === nodeId && number > 0);
  }

  /** The number of a gateway's life at a time: it rises whenever the gateway is restored. */
  lifeAt(name: string, atMs: number): number {
    for (const [gateway, life] of this.#lives) {
      if (gateway.name === name) return life.beganMs.filter((began) => began <= atMs).length;
    }
    return 0;
  }

  committed(gateway: SimGateway): void {
    const { machine } = gateway;
    if (machine === undefined) return;
    const life = this.#life(gateway);
    const index = machine.replica.highestIndex;
    if (index < life.highestIndex)
      this.problem(`${gateway.name}: index fell from ${life.highestIndex} to ${index}`);
    life.highestIndex = index;
    if (index > epochUs + this.#fleet.nowMs * 1000 + aheadUsMax)
      this.problem(`${gateway.name}: a wrong clock got into index ${index}`);
  }

  /** To be called every 250 ms. */
  inspect(): void {
    this.#fleet.group.inspectProgress();
    for (const gateway of this.#fleet.gateways) {
      const { machine } = gateway;
      if (machine === undefined) continue;
      this.#inspectIncarnations(gateway, machine);
      this.#inspectFreshness(gateway, machine);
      this.#inspectTransactions(gateway);
      this.#inspectTicks(gateway);
      for (const inspect of this.#inspections) inspect(gateway);
    }
  }

  /** A machine whose next tick is always due at once would keep a core busy. */
  #inspectTicks(gateway: SimGateway): void {
    const life = this.#life(gateway);
    const ticks = gateway.ticks - life.ticks;
    life.ticks = gateway.ticks;
    if (ticks > ticksMax) this.problem(`${gateway.name} ticked ${ticks} times since the last inspection`);
  }

  #life(gateway: SimGateway): Life {
    const life = this.#lives.get(gateway);
    if (life === undefined) throw new Error(`${gateway.name} is not followed`);
    return life;
  }

  #onCommit(gateway: SimGateway, changes: readonly Change[]): void {
    const { nowMs, ledger, group } = this.#fleet;
    const { newest, shownSeq } = this.#life(gateway);
    // A gateway may write a register twice under one stamp. Only its last value is ever read or sent.
    const writeOf = ({ kind, origin, stamp, term, key }: Row): string =>
      `${kind} ${origin} ${stamp} ${term} ${key}`;
    const lastAt = new Map(changes.map(({ after }, at) => [writeOf(after), at]));
    const isReplaced = (row: Row, at: number): boolean =>
      lastAt.get(writeOf(row)) !== at && this.#fleet.writerOf(gateway, row)?.nodeId === gateway.nodeId;
    for (const [at, { before: held, after }] of changes.entries()) {
      if (!isReplicated(after.kind) || isReplaced(after, at)) continue;
      const name = registerName(after);
      const before = newest.get(name);
      // A late relay may store an older tombstone where a newer one was collected. The key stays deleted.
      const staysDeleted = held === undefined && before?.value === null && after.value === null;
      // A lost merge is repeated entry by entry, so a register passes through its earlier versions in that slot.
      const isMergedAgain =
        after.seq <= shownSeq && this.#fleet.writerOf(gateway, after)?.nodeId === group.id;
      const isBack = isMergedAgain
        ? held !== undefined && isAbove(held, after)
        : before !== undefined && isAbove(before, after);
      if (before !== undefined && isBack && !staysDeleted && !isSetAside(gateway, before)) {
        this.problem(`${gateway.name}: a register went back from ${rowText(before)} to ${rowText(after)}`);
      }
      newest.set(name, after);
      group.inspectIndex(gateway, after);
      const untrue = relayProblem(this.#fleet, gateway, after);
      if (untrue !== undefined) this.problem(`${gateway.name}: ${untrue}`);
      const writer = this.#fleet.writerOf(gateway, after);
      if (writer !== undefined) this.#inspectEntry(gateway, writer.origin, after);
      if (writer !== undefined && !this.wasRestored(writer.nodeId))
        this.#inspectSize(gateway, writer.origin, after);
      const isNewOfGroup = writer?.nodeId === group.id && group.shown(gateway, after);
      if (writer === undefined || (writer.nodeId !== gateway.nodeId && !isNewOfGroup)) continue;
      ledger.add({ gateway: gateway.name, ...writer, seq: after.seq, row: after, atMs: nowMs });
      if (after.kind === Kind.kv)
        this.#inspectOwner(gateway, isNewOfGroup ? 'the group' : gateway.name, after);
    }
  }

  /** A relayed row that knows too few others of its entry would be passed on as all of it. */
  #inspectSize(gateway: SimGateway, origin: string, row: Row): void {
    const { ledger, plan, excuses } = this.#fleet;
    if (!plan.staged.includes('double-relays') || row.kind !== Kind.kv || excuses.covers(row.key)) return;
    const { size } = new Set(ledger.entry(origin, row.seq).map(registerName));
    if (row.beside + 1 < size)
      this.problem(
        `${gateway.name}: ${rowText(row)} knows ${row.beside + 1} of its entry's ${size} registers`,
      );
  }

  /** Checks that a log entry shows as a whole: each of its other registers is there, or a newer version. */
  #inspectEntry(gateway: SimGateway, origin: string, row: Row): void {
    const { ledger, excuses, migration } = this.#fleet;
    // An incomplete gateway fetches whole state in pages, and serves nothing meanwhile.
    if (gateway.machine?.isComplete === false) return;
    // Registers that were set aside are missing rightly.
    if (row.kind !== Kind.kv || migration.prefixOf(row.key) !== undefined || excuses.covers(row.key)) return;
    for (const other of ledger.entry(origin, row.seq)) {
      if (excuses.covers(other.key)) continue;
      const held = gateway.store.get(other.kind, other.key);
      if (held === undefined ? other.value === null : !isAbove(other, held)) continue;
      this.problem(
        `${gateway.name}: part of an entry: ${rowText(row)} without ${rowText(other)}, but ${held === undefined ? 'nothing' : rowText(held)}`,
      );
    }
  }

  /** Checks that only one gateway accepts writes in a zone under one term. */
  #inspectOwner(gateway: SimGateway, writer: string, { key, term }: Row): void {
    const zone = zoneOfKey(gateway.machine?.replica.zones ?? [], key);
    // Any gateway may relay values of a lent zone.
    if (zone === undefined || zone.lent === true) return;
    // Any gateway may also relay the key of a probe, which Consul owns (term 0) even while the root zone is not lent.
    if (term === 0 && key.startsWith(gatewayKey.probe(''))) return;
    const name = `${zone.prefix} term ${term}`;
    const owner = this.#owners.get(name);
    if (owner === undefined) this.#owners.set(name, writer);
    else if (owner !== writer) {
      this.problem(
        `two gateways wrote zone ${JSON.stringify(zone.prefix)} under term ${term}: ${owner} and ${writer} (${key})`,
      );
    }
  }

  #inspectIncarnations(gateway: SimGateway, machine: GatewayMachine): void {
    const { incarnations } = this.#life(gateway);
    // What is not on disk yet was told to nobody, and may be lost.
    if (!gateway.process.loop.isFlushing) this.#life(gateway).ownIncarnation = machine.swim.self.incarnation;
    for (const { facts, incarnation } of machine.swim.members()) {
      const before = incarnations.get(facts.id) ?? 0;
      if (incarnation < before) {
        this.problem(`${gateway.name}: incarnation of ${facts.name} fell from ${before} to ${incarnation}`);
      }
      incarnations.set(facts.id, incarnation);
    }
  }

  /** Checks that a replica had everything that a gateway had written by the time for which it claims so. */
  #inspectFreshness(gateway: SimGateway, machine: GatewayMachine): void {
    const { nowMs, ledger, plan, gateways, group } = this.#fleet;
    // A restored gateway does not know all that it had written, so others cannot either.
    const others = gateways.filter((other) => other !== gateway && this.#life(other).number === 0);
    for (const other of [...others, ...(group.isOn ? [{ name: 'the group', nodeId: group.id }] : [])]) {
      const ageMs = machine.replication.freshness(other.nodeId, gateway.now)?.ageMs;
      if (ageMs === undefined || ageMs === Infinity) continue;
      this.#freshnessChecks += 1;
      // The clocks may drift apart while the age grows.
      const provenMs = nowMs - ageMs * (1 + (4 * plan.driftPpm) / 1e6) - 0.5;
      for (const origin of ledger.originsOf(other.nodeId)) {
        const head = ledger.headAt(origin, provenMs);
        const seen = this.#fleet.seenUpTo(gateway, origin);
        if (seen < head) {
          this.problem(
            `${gateway.name} claims all of ${other.name} up to ${ageMs.toFixed(1)} ms ago, has seen ${seen} of ${head}`,
          );
        }
      }
    }
  }

  /** Checks that keys that are always written together are equal. */
  #inspectTransactions(gateway: SimGateway): void {
    for (const keys of this.#fleet.clients.groups) {
      const values = keys.map((key) => readReplica(gateway, key).value);
      if (new Set(values).size > 1)
        this.problem(`${gateway.name}: half a transaction: ${keys[0]} … ${values.join(' ')}`);
    }
  }
}

/** Whether a row is a conflict now. Such a row may be replaced by a lower version. */
function isSetAside(gateway: SimGateway, row: Row): boolean {
  const conflicts = gateway.store.setAside('conflicts', 0, Infinity);
  return conflicts.some(({ kind, key, term, stamp }) => {
    return kind === row.kind && key === row.key && term === row.term && stamp === row.stamp;
  });
}
