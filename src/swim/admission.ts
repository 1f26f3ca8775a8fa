import { isLive, nameKey, type Member } from './member.ts';
import type { SwimProfile } from './profile.ts';
import type { Roster } from './roster.ts';

/**
 * Whether to add a member that is new to this gateway. `ageMs`: how long ago it failed or left, if it did.
 * - `ignore`: it is gone, and due to be forgotten, or a live member has its name;
 * - `full`: the pool has as many members as there may be.
 */
export function admission(
  roster: Roster,
  profile: SwimProfile,
  member: Member,
  ageMs: number,
): 'add' | 'ignore' | 'full' {
  if (!isLive(member)) {
    const { reconnectTimeoutMs, tombstoneMs } = profile;
    if (ageMs >= (member.state === 'left' ? tombstoneMs : reconnectTimeoutMs)) return 'ignore';
    const holder = roster.byName(nameKey(member.facts));
    if (holder !== undefined && isLive(holder)) return 'ignore';
  }
  return roster.size < profile.membersMax ? 'add' : 'full';
}
