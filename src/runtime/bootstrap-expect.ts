import { decideFounding, foundingTags, type FoundingMember } from '../node/startup/founding.ts';

export interface BootstrapExpectOptions {
  /** `bootstrap_expect`, 2 or more. */
  readonly expect: number;
  readonly selfId: string;
  /** All members, this gateway and failed ones included. */
  readonly members: () => readonly FoundingMember[];
  /** Whether this gateway belongs to a cluster. */
  readonly hasCluster: () => boolean;
  /** Replaces the founding tags of this gateway's membership; empty: removes them. */
  readonly setTags: (tags: Readonly<Record<string, string>>) => void;
  /** Tries once to join the members with these node ids. */
  readonly join: (ids: readonly string[]) => void;
  /** Founds the cluster; `hasCluster` is true when it returns. */
  readonly found: () => void;
  /** Returns a function that cancels the timer. */
  readonly setTimer: (run: () => void, afterMs: number) => () => void;
  /** Called with why there is no datacenter yet, whenever the reason changes. */
  readonly onWaiting: (reason: string) => void;
}

export interface BootstrapExpect {
  /** To be called whenever a member or its tags changed. */
  readonly membersChanged: () => void;
  readonly stop: () => void;
}

const joinIntervalMs = 1000;

/**
 * Founds the datacenter once `expect` gateways see each other (`decideFounding`), or joins the cluster that another of
 * them founded.
 */
export function startBootstrapExpect(options: BootstrapExpectOptions): BootstrapExpect {
  const { expect, selfId, hasCluster, setTags, onWaiting } = options;
  /** What this gateway's tags show at present of the members that it sees. */
  let shown: string | undefined;
  let reasonBefore = '';
  let over = false;
  let cancel: () => void = () => undefined;

  const stop = (): void => {
    over = true;
    cancel();
  };
  const finish = (): void => {
    stop();
    // A gateway with a cluster must no longer look as if it waited for others.
    if (shown !== undefined) setTags({});
  };
  /** Returns the ids of members to join meanwhile; undefined when this gateway has a cluster. */
  const decide = (): readonly string[] | undefined => {
    if (over) return undefined;
    if (hasCluster()) {
      finish();
      return undefined;
    }
    const { found, sees, reason, ask } = decideFounding({ expect, selfId, members: options.members() });
    if (found) {
      options.found();
      finish();
      return undefined;
    }
    if (sees !== shown) {
      shown = sees;
      setTags(foundingTags(expect, sees));
    }
    if (reason !== reasonBefore) onWaiting(reason);
    reasonBefore = reason;
    return ask;
  };
  const tick = (): void => {
    const ids = decide();
    if (ids === undefined) return;
    if (ids.length > 0) options.join(ids);
    cancel = options.setTimer(tick, joinIntervalMs);
  };
  tick();
  return { membersChanged: () => void decide(), stop };
}
