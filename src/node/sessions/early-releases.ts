import type { Instant } from '../../kernel/instant.ts';
import { getSession } from '../../state/sessions/sessions.ts';
import { zoneOfKey } from '../../state/zones/zones.ts';
import type { Groups } from '../groups/groups.ts';
import type { EarlyRelease } from '../replica/merging.ts';
import type { LogPosition } from '../requests/rpc-messages.ts';
import { renewerOf, type LockIntents, type LockIntentsOptions } from './lock-intents.ts';

export interface EarlyReleasesOptions extends Pick<LockIntentsOptions, 'replica' | 'provedMs'> {
  readonly intents: Pick<LockIntents, 'openFor'>;
  readonly groups: Pick<Groups, 'hasSeat'>;
  readonly hasUpTo: (position: LogPosition) => boolean;
  /** Asks the lock's owner, as a renewal does. */
  readonly confirm: (release: EarlyRelease, now: Instant, onConfirmed: () => void) => void;
}

interface Open extends EarlyRelease {
  readonly sinceMs: number;
  readonly close: ReturnType<LockIntents['openFor']>;
}

const lookEveryMs = 250;

/**
 * Keeps rule T5 when writes arrive out of order. A rival's write of a key may overtake the record that a session has lost that
 * lock (`LostLocks`). The session would then seem to hold no lock, and be renewed without a question to the key's owner.
 *
 * So such a lock gets an intent until the log before the write has arrived. That may take as long as a backlog, and the session
 * would not survive a cut meanwhile. So the servers that may renew the session also ask the owner at once.
 */
export class EarlyReleases {
  readonly #options: EarlyReleasesOptions;
  /** The latest release of each lock, by session and key. */
  readonly #open = new Map<string, Open>();
  /** A reply may come during a flush, when nothing can be written. */
  readonly #confirmed: Open[] = [];
  #lookMs = 0;

  constructor(options: EarlyReleasesOptions) {
    this.#options = options;
  }

  /** To be called after each batch, and before a session can be given away. */
  check(now: Instant): void {
    for (const release of this.#options.replica.takeEarlyReleases()) this.#add(release, now);
    for (const each of this.#confirmed.splice(0)) this.#close(each, now);
    if (now.monoMs < this.#lookMs) return;
    this.#lookMs = now.monoMs + lookEveryMs;
    for (const each of this.#open.values())
      if (this.#isSettled(each) || this.#options.provedMs(each.key, now) > each.sinceMs)
        this.#close(each, now);
  }

  #add(release: EarlyRelease, now: Instant): void {
    const { replica, groups, intents, confirm } = this.#options;
    const renewerId = renewerOf(replica, release);
    if (renewerId === undefined || this.#isSettled(release)) return;
    const open = { ...release, sinceMs: now.monoMs, close: intents.openFor([release], now) };
    const earlier = this.#open.get(nameOf(open));
    if (earlier !== undefined) this.#close(earlier, now);
    this.#open.set(nameOf(open), open);
    if (renewerId === replica.nodeId || groups.hasSeat(renewerId))
      confirm(release, now, () => this.#confirmed.push(open));
  }

  #isSettled({ session, key, position }: EarlyRelease): boolean {
    const { replica, hasUpTo } = this.#options;
    if (getSession(replica.view, session) === undefined) return true;
    const zone = zoneOfKey(replica.zones, key);
    return (
      position !== undefined &&
      hasUpTo(position) &&
      zone !== undefined &&
      replica.zoneAwaits(zone).length === 0
    );
  }

  #close(open: Open, now: Instant): void {
    if (this.#open.get(nameOf(open)) !== open) return;
    this.#open.delete(nameOf(open));
    open.close(true, now);
  }
}

function nameOf({ session, key }: EarlyRelease): string {
  return session + key;
}
