import { must } from '../kernel/assert.ts';
import type { SwimCore } from './core.ts';

const roundMs = 60_000;
/**
 * How many rounds pass before members that are gone are written to disk again: how long they have been gone is stored
 * as a duration, and a restart would otherwise count it from too late a time.
 */
const roundsPerSave = 60;

/** About so many members of a pool keep looking for a failed member that all have forgotten. */
const seekers = 8;

/** Forgets members that have been failed or left for long enough, once a minute. */
export function startReaping(core: SwimCore): void {
  let rounds = 0;
  const round = (): void => {
    rounds += 1;
    reap(core, rounds % roundsPerSave === 0);
    core.timers.at(core.nowMs + roundMs, round);
  };
  core.timers.at(core.nowMs + roundMs, round);
}

function reap(core: SwimCore, save: boolean): void {
  const { roster, nowMs } = core;
  const { reconnectTimeoutMs, tombstoneMs } = core.profile;
  for (const [id, sinceMs] of [...roster.gone()]) {
    if (id === core.selfId) continue;
    const member = must(roster.get(id));
    if (nowMs - sinceMs >= (member.state === 'left' ? tombstoneMs : reconnectTimeoutMs)) {
      if (member.state === 'failed') core.noteRemoved(member, core.random() < seekers / roster.liveCount);
      core.forget(member);
    } else if (save) core.markUnsaved(id);
  }
  for (const [id, { sinceMs }] of [...roster.pruned()]) {
    if (nowMs - sinceMs >= tombstoneMs) roster.unprune(id);
  }
  if (save && core.removed.list(nowMs).length > 0) core.saveMembers();
}
