import { registersPerEntryMax, type ReplicatedRecord } from '../../crdt/log-entry.ts';
import { hasSeq } from '../../crdt/seq-ranges.ts';
import type { Batch } from '../../group/slot.ts';
import type { Instant } from '../../kernel/instant.ts';
import { nextStamp, versionSpacing } from '../../kernel/stamp.ts';
import type { Command, CommandOutcome } from '../../state/command.ts';
import { groupOrigin } from '../../state/groups.ts';
import { isReplicated, Kind } from '../../state/kinds.ts';
import type { Row } from '../../state/store.ts';
import { topic } from '../../state/topics.ts';
import { WriteScope, type ProcessStart, type WritePermissions } from '../../state/write-scope.ts';
import { grantKey, type Zone, type Zones } from '../../state/zones/zones.ts';
import { decide, highestOfKeys } from '../replica/decide.ts';
import { FollowUpWrites } from '../replica/follow-up-writes.ts';
import { sentRecordOf } from '../replica/log-reader.ts';
import type { Origin } from '../replica/origins.ts';
import { ownershipRefusal } from '../replica/ownership.ts';
import type { ReplicaCore } from '../replica/replica-core.ts';
import { permissionsOf } from '../replica/write-permissions.ts';
import type { Writer } from '../replica/writer.ts';

/** A batch takes no further command beyond these limits, since the servers get no heartbeat while they merge it. */
const [batchBytesMax, batchRecordsMax] = [1024 * 1024, 4 * registersPerEntryMax];

/** The commands of one batch, while they are decided. Each sees the writes of those before it. */
export interface Draft {
  /** Whether the batch has to end: it is large, or has changed zones, phases or groups, which later commands would not see. */
  readonly isFull: boolean;
  /** Carries out a command, or refuses it where the group does not own all that it writes. */
  decide(command: Command): CommandOutcome;
  /** Runs any writes under one stamp, which is above `above`. */
  write<T>(work: (scope: WriteScope) => T, above?: number): T;
}

/** A group as a writer on the replica of its leader, for one ballot. It changes nothing: it drafts batches, which are merged once chosen. */
export class GroupWriter implements Writer {
  readonly nodeId: string;
  readonly log: Origin;
  readonly followUps = new FollowUpWrites(this);
  readonly #core: ReplicaCore;
  readonly #permissions: WritePermissions;
  readonly #start: ProcessStart;
  /** The zones from which `#ready` and `#awaitingLogs` were taken. */
  #sorted: Zones | undefined;
  #ready = new Set<Zone>();
  #awaitingLogs: readonly Zone[] = [];

  constructor(core: ReplicaCore, groupId: string, now: Instant) {
    this.#core = core;
    this.nodeId = groupId;
    this.log = core.origins.introduce(groupOrigin(groupId), groupId);
    this.#permissions = { ...permissionsOf(this), groupId };
    this.#start = { index: core.highest, monoMs: now.monoMs };
    core.led.add(this);
  }

  get store(): Writer['store'] {
    return this.#core.store;
  }

  get origins(): Writer['origins'] {
    return this.#core.origins;
  }

  get zones(): Zones {
    return this.#core.zones;
  }

  get phases(): Writer['phases'] {
    return this.#core.phases;
  }

  get groups(): Writer['groups'] {
    return this.#core.groups;
  }

  get hasSetAside(): boolean {
    return this.#core.hasSetAside;
  }

  get writerOf(): Writer['writerOf'] {
    return this.#core.writerOf;
  }

  get hasFollowUps(): boolean {
    this.#sortZones();
    return this.followUps.pending;
  }

  isReady(zone: Zone): boolean {
    this.#sortZones();
    return this.#ready.has(zone);
  }

  isOwnNode(): boolean {
    return false;
  }

  /** To be called when the ballot ends. */
  close(): void {
    this.#core.led.delete(this);
  }

  /** Runs `fill` in a savepoint, rolls it back, and returns what it wrote. `previous`: the seq and stamp that the batch follows. */
  draft(
    previous: { readonly seq: number; readonly stamp: number },
    now: Instant,
    fill: (draft: Draft) => void,
    markRelease: (scope: WriteScope, session: string) => boolean = () => true,
  ): Omit<Batch, 'memo'> {
    const core = this.#core;
    const entries: ReplicatedRecord[][] = [];
    const basis = this.#basisOfZones();
    let highest = Math.max(core.highest, previous.stamp);
    let [bytes, records] = [0, 0];
    const write = <T>(work: (scope: WriteScope) => T, above = 0): T => {
      const scope = new WriteScope({
        store: core.store,
        origin: this.log.ref,
        headSeq: previous.seq + entries.length,
        highest,
        clock: above,
        now,
        start: this.#start,
        permissions: this.#permissions,
        journal: core.journal,
        keepsChanges: true,
        room: { bytes: batchBytesMax, records: batchRecordsMax },
        markRelease,
      });
      const value = work(scope);
      this.followUps.unreleased(scope.unreleased);
      if (!scope.changed) return value;
      highest = scope.stamp;
      for (let i = scope.entryCount; i > 0; i--) entries.push([]);
      for (const row of lastWrites(scope)) {
        entries[row.seq - previous.seq - 1]?.push(sentRecordOf(core, row));
        bytes += row.key.length + (row.value?.length ?? 0);
        records += 1;
        const holdsSession = row.kind === Kind.kv || row.kind === Kind.preparedQuery;
        if (holdsSession && row.ix !== null) basis.push(core.store.get(Kind.session, row.ix));
      }
      const { touched } = scope;
      draft.isFull ||= touched.has(topic.zones) || touched.has(topic.migration);
      draft.isFull ||= bytes >= batchBytesMax || records >= batchRecordsMax;
      return value;
    };
    const draft = {
      isFull: false as boolean,
      write,
      decide: (command: Command): CommandOutcome => {
        const above = highestOfKeys(core.store, command) + versionSpacing - 1;
        const outcome =
          ownershipRefusal(this, command) ?? write((scope) => decide(core, scope, command, this), above);
        draft.isFull ||= command.kind === 'group-dissolve' || command.kind === 'group-resize';
        return outcome;
      },
    };
    const undoJournal = core.journal?.savepoint();
    core.store.attempt(() => ({ keep: false, value: fill(draft) }));
    undoJournal?.();
    return { entries, stamp: nextStamp(highest - 1, now.wallUs), restsOn: this.#dotsOf(basis) };
  }

  /** The group's register, and the grants by which it owns the zones that it writes in. */
  #basisOfZones(): (Row | undefined)[] {
    this.#sortZones();
    const grants = new Set([...this.#ready].flatMap(({ chain }) => chain));
    const rows = [...grants].map((grant) => this.store.get(Kind.zone, grantKey(grant)));
    return [this.store.get(Kind.group, this.nodeId), ...rows];
  }

  /** The entries of other logs that these rows came with, each once. */
  #dotsOf(rows: readonly (Row | undefined)[]): Batch['restsOn'] {
    const { origins } = this.#core;
    const dots = new Map<string, Batch['restsOn'][number]>();
    for (const row of rows) {
      const origin = row && origins.ofRow(row);
      if (row === undefined || origin === undefined || origin === this.log) continue;
      // An entry that the leader itself has not seen is left out, because a standby could wait for it for ever.
      if (hasSeq(origins.seenOf(origin), row.seq))
        dots.set(`${origin.ref} ${row.seq}`, { origin: origin.id, seq: row.seq });
    }
    return [...dots.values()];
  }

  #sortZones(): void {
    const core = this.#core;
    if (this.#sorted === core.zones && this.#awaitingLogs.length === 0) return;
    const before = new Set([...this.#ready].map(({ value }) => grantKey(value)));
    const own = core.zones.list.flatMap(
      ({ prefix, ownerId }) => (ownerId === this.nodeId && core.zones.get(prefix)) || [],
    );
    const isOld = ({ value }: Zone): boolean => before.has(grantKey(value));
    this.#sorted = core.zones;
    this.#ready = new Set(own.filter((zone) => isOld(zone) || core.missing(zone).length === 0));
    this.#awaitingLogs = own.filter((zone) => !this.#ready.has(zone));
    this.followUps.zonesReady([...this.#ready].filter((zone) => !isOld(zone)));
  }
}

/** The replicated rows that a scope has written. Two writes of one register share a stamp, so only the last value may be sent. */
function lastWrites({ changes }: WriteScope): Iterable<Row> {
  const rows = changes
    .map(({ after }) => after)
    .filter(({ kind, origin }) => isReplicated(kind) && origin > 0);
  return rows.length < 2 ? rows : new Map(rows.map((row) => [`${row.kind} ${row.key}`, row])).values();
}
