import type { Endpoint } from '../wire/endpoint.ts';
import type { SwimCore } from './core.ts';
import { isLive, type Member } from './member.ts';
import { overrides } from './merge.ts';
import {
  summaryMax,
  updateBytes,
  type MemberSummary,
  type MemberUpdate,
  type SwimMessage,
} from './messages.ts';
import type { Prober } from './prober.ts';

type Summary = Extract<SwimMessage, { kind: 'summary' }>;

const summaryEntries = Math.min(500, summaryMax);
/** Size from which a message of many members is sent, and the next one begun. */
const membersBytes = 32_768;
/** Members that are probed at once because another member holds them in another state. */
const probesMax = 4;

/**
 * What two members do whose digests differ: one sends a summary of all that it holds, the other answers with what that
 * lacks and asks for what it lacks itself. Both then hold the same, at the price of the differences.
 */
export class MembershipDiff {
  readonly #core: SwimCore;
  readonly #prober: Prober;

  constructor(core: SwimCore, prober: Prober) {
    this.#core = core;
    this.#prober = prober;
  }

  /** `theirMembers`: how many the other holds. A peer that holds few gets everything at once, without a summary. */
  begin(peer: Endpoint, theirMembers: number): void {
    if (theirMembers * 4 <= this.#core.roster.size) this.#sendMembers(peer, this.#tellableIds());
    else this.#sendSummary(peer);
  }

  onSummary(from: Endpoint, { sender, from: first, to, entries }: Summary): void {
    const core = this.#core;
    const theirs = new Map(entries.map((entry) => [entry.id, entry]));
    const lacking: string[] = [];
    const aliveAtPeer: Member[] = [];
    for (const id of [...core.roster.ids(), ...core.roster.pruned().keys()]) {
      if (id < first || (to !== '' && id >= to)) continue;
      const known = this.#summaryOf(id);
      const told = theirs.get(id);
      if (known === undefined) continue;
      // A member that this one restored from disk, and that the other lacks, may have been forgotten meanwhile.
      if (told === undefined && !core.isCurrent) core.doubt(id);
      const member = core.roster.get(id);
      if (member === undefined && known.state !== 'pruned') continue;
      if (core.restored.isDoubted(id)) continue;
      if (told === undefined || overrides(known, told) || known.factsIncarnation > told.factsIncarnation)
        lacking.push(id);
      const isMissed = told !== undefined && known.state === 'failed' && isLive(told);
      if (isMissed && member !== undefined && aliveAtPeer.length < probesMax) aliveAtPeer.push(member);
    }
    const wanted = entries
      .filter((told) => {
        const known = this.#summaryOf(told.id);
        return (
          known === undefined || overrides(told, known) || told.factsIncarnation > known.factsIncarnation
        );
      })
      .map(({ id }) => id);
    if (lacking.length > 0) this.#sendMembers(from, lacking);
    if (wanted.length > 0)
      core.send(from, 'stream', { kind: 'want', sender: core.selfId, ids: wanted.slice(0, summaryMax) });
    if (to === '') core.restored.noteCompared();
    for (const member of aliveAtPeer) if (member.facts.id !== sender) this.#prober.pingFailed(member);
  }

  onWant(from: Endpoint, ids: readonly string[]): void {
    this.#sendMembers(from, ids);
  }

  onMembers(from: Endpoint, sender: string, updates: readonly MemberUpdate[]): void {
    const core = this.#core;
    const { incarnation } = core.self;
    const suspected: Member[] = [];
    for (const update of updates) {
      const before = core.roster.get(update.id)?.state;
      core.apply(update, 'sync', sender);
      const after = core.roster.get(update.id);
      // The sender considers it failed, this member did not: a probe tells it so, and it can refute.
      if (before === 'alive' && after?.state === 'suspect' && suspected.length < probesMax)
        suspected.push(after);
    }
    for (const member of suspected) this.#prober.probe(member);
    // Gossip would not bring a refutation to a sender that was itself forced to leave here.
    const isOut = (core.roster.get(sender)?.state ?? 'left') === 'left';
    if (isOut && core.self.incarnation > incarnation) this.#sendMembers(from, [core.selfId]);
  }

  /** Ids of all that others may be told of, pruned members included. */
  #tellableIds(): string[] {
    const { roster, restored } = this.#core;
    return [...roster.ids(), ...roster.pruned().keys()].filter((id) => !restored.isDoubted(id));
  }

  #summaryOf(id: string): MemberSummary | undefined {
    const update = this.#core.updateAbout(id, false);
    if (update === undefined) return undefined;
    const { incarnation, state, factsIncarnation } = update;
    return { id, incarnation, state, factsIncarnation };
  }

  #sendSummary(to: Endpoint): void {
    const core = this.#core;
    const ids = this.#tellableIds().toSorted((a, b) => (a < b ? -1 : 1));
    for (let at = 0; at < ids.length; at += summaryEntries) {
      const entries = ids
        .slice(at, at + summaryEntries)
        .map((id) => this.#summaryOf(id))
        .filter((entry) => entry !== undefined);
      core.send(to, 'stream', {
        kind: 'summary',
        sender: core.selfId,
        from: at === 0 ? '' : (ids[at] as string),
        to: ids[at + summaryEntries] ?? '',
        entries,
      });
    }
  }

  #sendMembers(to: Endpoint, ids: Iterable<string>): void {
    const core = this.#core;
    let updates: MemberUpdate[] = [];
    let bytes = 0;
    const flush = (): void => {
      if (updates.length > 0) core.send(to, 'stream', { kind: 'members', sender: core.selfId, updates });
      updates = [];
      bytes = 0;
    };
    for (const id of ids) {
      const update = core.updateAbout(id, true);
      if (update === undefined) continue;
      bytes += updateBytes(update);
      updates.push(update);
      if (bytes >= membersBytes || updates.length >= summaryEntries) flush();
    }
    flush();
  }
}
