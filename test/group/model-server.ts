import { Group } from '../../src/group/group.ts';
import type { GroupMessage } from '../../src/group/messages.ts';
import type { GroupPort } from '../../src/group/port.ts';
import type { Seat, Slot, Vote } from '../../src/group/slot.ts';
import type { ReplicatedRecord } from '../../src/crdt/log-entry.ts';

export const groupId = '99999999-9999-4999-8999-999999999999';

/** An entry of the model has one record: `key` names the write, `ix` the write before it, and `term` is the ballot. */
export type Write = ReplicatedRecord;

export interface ModelDisk {
  readonly vote?: Vote;
  readonly slot?: Slot;
  /** What is merged, and so shown to readers. It may have gaps. */
  readonly log: readonly (Write | undefined)[];
}

/** What a server does outside itself. Only an early message comes before its commit is on disk. */
export interface Surroundings {
  send(to: Seat, message: GroupMessage): void;
  merged?(server: ModelServer, slot: Slot): void;
  acknowledged?(server: ModelServer, write: string): void;
  served?(server: ModelServer, inherited: Slot): void;
}

export function seatOf(server: number, database = 0): Seat {
  return {
    id: `${server}`.padEnd(16, '0') + `${database}`.padStart(16, '0'),
    nodeId: `${`${server}`.padStart(8, '0')}-0000-4000-8000-000000000000`,
  };
}

/** The real `Group` on a disk that is one value, with the least of a gateway around it. Its clock is its own. */
export class ModelServer {
  seat: Seat;
  disk: ModelDisk;
  group: Group;
  nowMs = 0;
  isReady = true;
  mayLead = true;
  hasLostSlot = false;
  /** It counts from the next `restart` on. */
  multiplier = 1;
  /** Writes that wait for a batch. */
  queue: string[] = [];
  #drafted: string[] = [];
  #afterFlush: (() => void)[] = [];
  readonly #surroundings: Surroundings;
  readonly #random: () => number;

  constructor(seat: Seat, slot: Slot | undefined, surroundings: Surroundings, random: () => number) {
    this.seat = seat;
    this.disk = { log: [], ...(slot && { slot }) };
    this.#surroundings = surroundings;
    this.#random = random;
    this.group = this.restart();
  }

  /** How far the log has no gap. */
  get head(): number {
    const { log } = this.disk;
    let head = 0;
    while (log[head] !== undefined) head += 1;
    return head;
  }

  restart(): Group {
    const { vote, slot } = this.disk;
    this.queue = [];
    this.#drafted = [];
    this.#afterFlush = [];
    const options = { id: groupId, self: this.seat, random: this.#random, nowMs: this.nowMs };
    return (this.group = new Group({
      ...options,
      multiplier: this.multiplier,
      vote,
      slot,
      port: this.#port(),
    }));
  }

  /** One transaction of the drive loop. Returns what is left to do when it is on disk. */
  begin(work: () => void): () => void {
    work();
    this.group.advance(this.nowMs);
    const effects = this.#afterFlush.splice(0);
    return () => effects.forEach((effect) => effect());
  }

  afterFlush(effect: () => void): void {
    this.#afterFlush.push(effect);
  }

  /** Gets entries by gossip. */
  learn(entries: readonly (Write | undefined)[], after = 0): void {
    const log = [...this.disk.log];
    entries.forEach((entry, i) => void (log[after + i] ??= entry));
    this.disk = { ...this.disk, log };
  }

  #port(): GroupPort {
    const outside = this.#surroundings;
    return {
      saveVote: (vote) => void (this.disk = { ...this.disk, vote }),
      saveSlot: (slot) => void (this.disk = { ...this.disk, slot }),
      send: (to, message, isEarly) =>
        isEarly ? outside.send(to, message) : this.afterFlush(() => outside.send(to, message)),
      isReady: () => this.isReady,
      mayLead: () => this.mayLead,
      prefers: () => false,
      hasBasis: ({ after }) => this.head >= after,
      merge: (slot) => {
        this.learn(slot.entries.flat(), slot.after);
        this.afterFlush(() => outside.merged?.(this, slot));
        for (const write of this.#drafted.splice(0))
          this.afterFlush(() => outside.acknowledged?.(this, write));
      },
      hasWork: () => this.queue.length > 0,
      draft: ({ ballot, after }) => {
        const writes = (this.#drafted = this.queue.splice(0, 3));
        const fields = { kind: 0, term: ballot, timeline: 0, stamp: 0, born: 0, value: null };
        const entries = writes.map((key, i) => [
          { ...fields, key, ix: writes[i - 1] ?? this.disk.log[after - 1]?.key ?? null },
        ]);
        return { entries, stamp: 0, restsOn: [], memo: new Uint8Array() };
      },
      beganServing: (inherited) => this.afterFlush(() => outside.served?.(this, inherited)),
      stoppedServing: () => {
        this.queue = [];
        this.#drafted = [];
      },
      lostSlot: () => void (this.hasLostSlot = true),
    };
  }
}
