import type { SwimEffect } from './effects.ts';
import type { Member, PersistedMember } from './member.ts';
import type { Roster } from './roster.ts';
import type { Timer, Timers } from './timers.ts';

const saveIntervalMs = 2000;

/**
 * The members whose state changed since it was last written to disk. They are written together, every two seconds. The
 * first other member that a gateway ever hears of is written at once: a gateway that is killed before it has any on
 * disk would look for nobody when it starts again.
 */
export class UnsavedMembers {
  readonly #roster: Roster;
  readonly #timers: Timers;
  #ids = new Set<string>();
  #timer: Timer | null = null;
  readonly #selfId: string;
  #hasOthersOnDisk: boolean;
  readonly #save: () => void;

  /** `save` is called when it is time to `take`. */
  constructor(roster: Roster, timers: Timers, selfId: string, hasOthersOnDisk: boolean, save: () => void) {
    this.#roster = roster;
    this.#timers = timers;
    this.#selfId = selfId;
    this.#hasOthersOnDisk = hasOthersOnDisk;
    this.#save = save;
  }

  add(id: string, nowMs: number): void {
    this.#ids.add(id);
    if (!this.#hasOthersOnDisk && id !== this.#selfId) {
      this.#hasOthersOnDisk = true;
      if (this.#timer !== null) this.#timer.run = null;
      this.#timer = this.#timers.at(nowMs, this.#save);
      return;
    }
    this.#timer ??= this.#timers.at(nowMs + saveIntervalMs, this.#save);
  }

  /** What is to be written now; afterwards nothing is unsaved. */
  take(self: Member, nowMs: number): Omit<Extract<SwimEffect, { kind: 'persist' }>, 'removed'> {
    if (this.#timer !== null) this.#timer.run = null;
    this.#timer = null;
    const put: PersistedMember[] = [];
    const remove: string[] = [];
    for (const id of this.#ids) {
      const member = this.#roster.get(id);
      const goneSinceMs = this.#roster.goneSinceMs(id);
      if (member === undefined) remove.push(id);
      else
        put.push(
          goneSinceMs === undefined
            ? member
            : { ...member, goneForMs: Math.max(0, Math.round(nowMs - goneSinceMs)) },
        );
    }
    this.#ids = new Set();
    return { kind: 'persist', incarnation: self.incarnation, put, remove };
  }
}
