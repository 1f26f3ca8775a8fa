import type { MemberFacts, PersistedMember } from './member.ts';
import type { SwimProfile } from './profile.ts';
import type { RemovedMember } from './removed-members.ts';

export interface SwimOptions {
  readonly self: MemberFacts;
  /** The last incarnation that was written to disk, 0 for a new member: this run begins above it. */
  readonly incarnation: number;
  /** The other members, as read from disk; none for a gateway that left on purpose. */
  readonly known: readonly PersistedMember[];
  /** As read from disk. */
  readonly removed?: readonly RemovedMember[] | undefined;
  /** Empty while the gateway belongs to no cluster: it then takes the cluster of the first member that it joins. */
  readonly cluster: string;
  readonly profile: SwimProfile;
  /** From 0 up to, not including, 1. */
  readonly random: () => number;
  readonly nowMs: number;
  /** Why a gateway may not become a member of this pool (in a LAN pool: another datacenter); undefined when it may. */
  readonly refuses?: (facts: MemberFacts) => string | undefined;
}
