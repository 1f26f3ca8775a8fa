import type { MemberFacts } from './member.ts';

/** A member that was pruned, forced to leave, or forgotten after it had failed. */
export interface RemovedMember {
  readonly facts: MemberFacts;
  /** How long ago it was removed, in milliseconds. */
  readonly goneForMs: number;
  /** This gateway looks for it. Never set for a member that is known to have left by itself. */
  readonly isSought: boolean;
}

export const removedMembersMax = 128;

/** Later the fleet may refuse the member's data directory anyway. */
const keptMsMax = 30 * 24 * 3_600_000;

/**
 * The members that were removed against their will. They may still run beyond a cut, and may have removed this side too. So they
 * are looked for, and recognised if another gateway has got their name meanwhile.
 */
export class RemovedMembers {
  /** By id, oldest first. */
  readonly #byId = new Map<string, { facts: MemberFacts; sinceMs: number; isSought: boolean }>();

  constructor(stored: readonly RemovedMember[], nowMs: number) {
    for (const { facts, goneForMs, isSought } of stored) this.add(facts, isSought, nowMs - goneForMs);
  }

  add(facts: MemberFacts, isSought: boolean, nowMs: number): void {
    const known = this.#byId.get(facts.id);
    this.#byId.set(facts.id, { facts, sinceMs: nowMs, isSought: isSought || known?.isSought === true });
    if (this.#byId.size <= removedMembersMax) return;
    const all = [...this.#byId.values()];
    const [oldest] = [...all.filter((each) => !each.isSought), ...all];
    if (oldest !== undefined) this.#byId.delete(oldest.facts.id);
  }

  get(id: string): MemberFacts | undefined {
    return this.#byId.get(id)?.facts;
  }

  delete(id: string): void {
    this.#byId.delete(id);
  }

  list(nowMs: number): readonly RemovedMember[] {
    for (const [id, { sinceMs }] of this.#byId) if (nowMs - sinceMs >= keptMsMax) this.#byId.delete(id);
    return [...this.#byId.values()].map(({ facts, sinceMs, isSought }) => ({
      facts,
      goneForMs: Math.max(0, Math.round(nowMs - sinceMs)),
      isSought,
    }));
  }
}
