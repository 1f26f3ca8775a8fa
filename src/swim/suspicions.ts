import { confirmSuspicion, raiseSuspicion, suspicionEndsMs, type Suspicion } from './suspicion.ts';
import type { SwimProfile } from './profile.ts';
import type { Timer, Timers } from './timers.ts';

interface Suspect {
  readonly suspicion: Suspicion;
  timer: Timer;
}

/** An operator requested that a suspect be forced out once it has failed. */
interface ForceOutIntent {
  readonly incarnation: number;
  readonly prune: boolean;
  /** This gateway got the command, and has not only heard of it. */
  readonly isOwnCommand: boolean;
}

/** The suspicions that are open, each with the timer that ends it. */
export class Suspicions {
  readonly #profile: SwimProfile;
  readonly #timers: Timers;
  readonly #suspects = new Map<string, Suspect>();
  readonly #intents = new Map<string, ForceOutIntent>();
  readonly #ended: (id: string) => void;

  /** `ended` is called for a suspect that did not refute in time. */
  constructor(profile: SwimProfile, timers: Timers, ended: (id: string) => void) {
    this.#profile = profile;
    this.#timers = timers;
    this.#ended = ended;
  }

  has(id: string): boolean {
    return this.#suspects.has(id);
  }

  raise(id: string, incarnation: number, members: number, accuser: string, nowMs: number): void {
    const suspicion = raiseSuspicion(this.#profile, members, incarnation, accuser, nowMs);
    const suspect: Suspect = { suspicion, timer: { atMs: 0, run: null } };
    this.#suspects.set(id, suspect);
    this.#arm(id, suspect, nowMs);
  }

  /** Adds a confirmation. Returns whether it counts, and should be spread. */
  confirm(id: string, accuser: string, nowMs: number): boolean {
    const suspect = this.#suspects.get(id);
    if (suspect === undefined || !confirmSuspicion(suspect.suspicion, accuser)) return false;
    this.#arm(id, suspect, nowMs);
    return true;
  }

  drop(id: string): void {
    const suspect = this.#suspects.get(id);
    if (suspect === undefined) return;
    suspect.timer.run = null;
    this.#suspects.delete(id);
  }

  intend(id: string, intent: ForceOutIntent): void {
    this.#intents.set(id, intent);
  }

  /** Removes and returns the operator's command for a member, if there is one. */
  takeIntent(id: string): ForceOutIntent | undefined {
    const intent = this.#intents.get(id);
    if (intent !== undefined) this.#intents.delete(id);
    return intent;
  }

  #arm(id: string, suspect: Suspect, nowMs: number): void {
    suspect.timer.run = null;
    // A confirmation can shorten a suspicion to a time that has passed.
    const atMs = Math.max(nowMs, suspicionEndsMs(suspect.suspicion));
    suspect.timer = this.#timers.at(atMs, () => {
      if (this.#suspects.get(id) === suspect) this.#ended(id);
    });
  }
}
