import { must } from '../kernel/assert.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { isLive, type MemberFacts } from './member.ts';
import type { SwimCore } from './core.ts';

const roundMs = 60_000;
/**
 * How many rounds pass before members that are gone are written to disk again: how long they have been gone is stored
 * as a duration, and a restart would otherwise count it from too late a time.
 */
const roundsPerSave = 60;

/** How long a forgotten region is looked for. Later the fleet may refuse its data directories anyway. */
const searchMsMax = 30 * 24 * 3_600_000;

interface Lost {
  readonly facts: MemberFacts;
  readonly sinceMs: number;
}

/**
 * Forgets members that have been failed or left for long enough, once a minute. Both sides of a long cut forget each other, so
 * it then tries to `meet` one member of the regions that have no live member left.
 */
export function startReaping(core: SwimCore, meet: (endpoint: Endpoint) => void): void {
  let rounds = 0;
  let lost: readonly Lost[] = [];
  const round = (): void => {
    rounds += 1;
    const forgotten = reap(core, rounds % roundsPerSave === 0);
    const regions = new Set(
      core.roster
        .sorted()
        .filter(isLive)
        .map(({ facts }) => facts.region),
    );
    lost = [...lost, ...forgotten].filter(
      ({ facts, sinceMs }) => !regions.has(facts.region) && core.nowMs - sinceMs < searchMsMax,
    );
    if (lost.length > 0) meet(must(lost[rounds % lost.length]).facts.endpoint);
    core.timers.at(core.nowMs + roundMs, round);
  };
  core.timers.at(core.nowMs + roundMs, round);
}

/** Returns the failed members of other regions that it has forgotten. */
function reap(core: SwimCore, save: boolean): readonly Lost[] {
  const lost: Lost[] = [];
  const { roster, nowMs } = core;
  const { reconnectTimeoutMs, tombstoneMs } = core.profile;
  for (const [id, sinceMs] of [...roster.gone()]) {
    if (id === core.selfId) continue;
    const member = must(roster.get(id));
    if (nowMs - sinceMs >= (member.state === 'left' ? tombstoneMs : reconnectTimeoutMs)) {
      core.forget(member);
      if (member.state === 'failed' && core.isFar(member)) lost.push({ facts: member.facts, sinceMs });
    } else if (save) core.markUnsaved(id);
  }
  for (const [id, { sinceMs }] of [...roster.pruned()]) {
    if (nowMs - sinceMs >= tombstoneMs) roster.unprune(id);
  }
  return lost;
}
