// Makes a change of the fleet's own ACLs take effect in a whole region before it is acknowledged.
//
// 1. A gateway that has made a change tells the others of its region how far they must have the logs. They reply when they do. If
//    one does not reply, the gateway waits for a second. Nothing is acknowledged while the silent one could renew its trust
//    without learning of the change: while the silent ones are a quorum, or the owner of the root zone has not been told.
// 2. A gateway trusts its copy only for a second after it began to ask its region what they were told, and has fetched that. A
//    quorum must reply, or else the owner of the root zone. It asks only while requests come.
// 3. Without those replies it is like a server of Consul without a leader. Its copy still counts for stale reads, DNS and the
//    endpoints of agents and operators. Default reads and writes wait, and are refused (http/request/needs-current-acls.ts).
// 4. A gateway tells only those that it knows. So one that has just started first joins each neighbour, and then asks it. It waits
//    a second for one that does not reply, which meanwhile hears of the join by gossip.
//
// A quorum is a majority of the servers of one of the region's groups, or of all its gateways if it has no group.
//
// The owner of the root zone is told and asked in any region, because its own log lacks logouts. Of a group, a majority must reply,
// and the leader must be told. A later owner begins with all logs that the granting leader had. A leader that was elected
// meanwhile gets the logout with the log, or by rule 2. Other gateways of other regions get the change with the log.

import * as z from 'zod/mini';
import { inTime } from '../../src/kernel/clock.ts';
import { decode, encode } from '../../src/kernel/codec.ts';
import { hearsRevocations } from '../../src/kernel/last-release.ts';
import type { LogPosition } from '../../src/node/requests/rpc-messages.ts';
import type { MemberView } from '../fleet/fleet-port.ts';
import type { GossipFleet } from '../fleet/gossip-fleet.ts';
import { isLive } from '../fleet/member-status.ts';
import { rootLeaderId, rootServers, rootZone } from '../fleet/root-zone.ts';
import type { ApiRequest } from '../wire/http.ts';
import { otherMembers } from './servers.ts';

export const aclsTrustedMs = 1000;
const renewMs = aclsTrustedMs / 2;
/** How long a gateway waits for the rest of its region when a quorum has replied. */
const stragglerMs = aclsTrustedMs / 4;

const positionsForm = z.array(z.object({ origin: z.string().check(z.maxLength(64)), seq: z.int() }));

/** The IDs or names of what a write of ACLs changes or deletes. Undefined: it only creates something. */
export function changedByRequest({ path, rest, caller }: ApiRequest): readonly string[] | undefined {
  if (path === '/v1/acl/logout') return [caller.accessorId];
  if (path.startsWith('/v1/acl/destroy/') || path === '/v1/acl/update') return [];
  // Consul finds an entry whatever the case of its ID.
  return rest === '' ? undefined : [...new Set([rest, rest.toLowerCase()])];
}

export type RevocationsFleet = Pick<
  GossipFleet,
  | 'call'
  | 'clock'
  | 'confirm'
  | 'groups'
  | 'hasUpTo'
  | 'join'
  | 'ownerWaitMs'
  | 'members'
  | 'origins'
  | 'self'
  | 'untilHas'
  | 'zones'
>;

export class Revocations {
  readonly #fleet: RevocationsFleet;
  readonly #stopped: AbortSignal;
  /** By origin, the seq up to which its log has acknowledged changes. This replica has all of that. */
  readonly #told = new Map<string, number>();
  /** When the latest question began that had enough replies. */
  #checkedMs = -Infinity;
  #asking: Promise<void> | undefined;
  #isSilent = false;
  #isComplete = false;

  constructor(fleet: RevocationsFleet, stopped: AbortSignal) {
    this.#fleet = fleet;
    this.#stopped = stopped;
  }

  /**
   * Rule 1, for a change that this replica has. `writerIds`: who may have written it, beside the owner of the root zone. Resolves to
   * whether it may be acknowledged.
   */
  async tell(writerIds: readonly string[]): Promise<boolean> {
    const { clock, ownerWaitMs } = this.#fleet;
    const dueMs = clock.monoMs() + ownerWaitMs;
    this.#note(writerIds);
    const told = this.#packed();
    const self = this.#fleet.self('lan').facts;
    const toldIds = new Set([self.id]);
    const isSilent = ({ facts }: MemberView): boolean => hearsRevocations(facts) && !toldIds.has(facts.id);
    const neighbours = this.#neighbours();
    let lastReplyMs: number;
    const send = async (member: MemberView): Promise<void> => {
      if (!isSilent(member) || (await this.#call(member, told, aclsTrustedMs)) === undefined) return;
      toldIds.add(member.facts.id);
      lastReplyMs = clock.monoMs();
    };
    do {
      lastReplyMs = clock.monoMs();
      await Promise.all(neighbours.map(send));
      if (!neighbours.some(isSilent)) return true;
      const [root, term] = [rootServers(this.#fleet), rootZone(this.#fleet)?.term];
      await Promise.all(root.filter(({ facts }) => facts.region !== self.region).map(send));
      const silent = root.filter(isSilent).map(({ facts }) => facts.id);
      const leaderId = 2 * silent.length < root.length ? await this.#rootLeaderUnder(term) : undefined;
      const isRootTold = leaderId !== undefined && !silent.includes(leaderId);
      // Until its reply, a gateway may have renewed the trust of one that is silent.
      await clock.sleep(Math.max(0, lastReplyMs + aclsTrustedMs - clock.monoMs()));
      if (isRootTold && !this.#isQuorum(neighbours.filter(isSilent))) return true;
    } while (clock.monoMs() < dueMs);
    return false;
  }

  /** Resolves to the ID of the root zone's leader, unless the zone had moved on at the time of the call. */
  async #rootLeaderUnder(term: number | undefined): Promise<string | undefined> {
    const { kind } = await this.#fleet.confirm({ kind: 'key', key: '' });
    return kind === 'confirmed' && rootZone(this.#fleet)?.term === term
      ? rootLeaderId(this.#fleet)
      : undefined;
  }

  /** From now on, neighbours that ask must have these writers' logs, and that of the root zone's owner, as far as this gateway has them. */
  #note(writerIds: readonly string[]): void {
    const rootId = rootZone(this.#fleet)?.ownerId;
    for (const { origin, nodeId, contiguous } of this.#fleet.origins())
      if (nodeId === rootId || writerIds.includes(nodeId)) this.#told.set(origin, contiguous);
  }

  /** Rule 4. To be called once this gateway has caught up after its start, and so knows all members. Resolves when it may serve. */
  async becameComplete(): Promise<void> {
    this.#noteAll();
    this.#isComplete = true;
    await inTime(this.#fleet.clock, aclsTrustedMs, this.#joinNeighbours(new Set()));
  }

  /** A neighbour may know of another one that is starting too. */
  async #joinNeighbours(joinedIds: Set<string>): Promise<void> {
    const others = this.#neighbours().filter((each) => isLive(each) && !joinedIds.has(each.facts.id));
    const joins = others.map(async (member) => {
      joinedIds.add(member.facts.id);
      await this.#fleet.join([member.facts.endpoint], 'lan');
      await this.learnFrom(member);
      await this.#joinNeighbours(joinedIds);
    });
    await Promise.all(joins);
  }

  /** What this gateway was told before its restart is among what it has. */
  #noteAll(): void {
    this.#note(this.#fleet.members('lan').map(({ facts }) => facts.id));
  }

  /** Responds to a neighbour that tells or asks. @throws if this replica does not get what it is told */
  async serve(body: Uint8Array, from: string): Promise<Uint8Array> {
    if (!(await this.#fetch(body, from))) throw new Error('it has not received the change of the ACLs');
    if (!this.#isComplete) this.#noteAll();
    return this.#packed();
  }

  get isCurrent(): boolean {
    return this.#fleet.clock.monoMs() - this.#checkedMs < aclsTrustedMs;
  }

  /** Rule 3. Resolves to whether this replica has all that its region had acknowledged before the call. */
  untilCurrent(waitMs = this.#fleet.ownerWaitMs): Promise<boolean> {
    return this.#until(waitMs);
  }

  /** Rule 2, before a token is resolved. Undefined: the copy may be used now. */
  untilAsked(): Promise<void> | undefined {
    if (this.#isSilent || this.#fleet.clock.monoMs() - this.#checkedMs < renewMs) return undefined;
    void this.#ask();
    if (this.isCurrent) return undefined;
    return this.#until(aclsTrustedMs).then((isCurrent) => {
      if (isCurrent || this.#isSilent) return;
      this.#isSilent = true;
      void this.#until(Infinity).then(() => (this.#isSilent = false));
    });
  }

  async #until(waitMs: number): Promise<boolean> {
    const { monoMs } = this.#fleet.clock;
    const startMs = monoMs();
    while (startMs - this.#checkedMs >= aclsTrustedMs) {
      if (monoMs() - startMs >= waitMs || this.#stopped.aborted) return false;
      await this.#ask();
    }
    return true;
  }

  /** Resolves with enough replies, or when it is time to ask again. Replies that come later still count. */
  #ask(): Promise<void> | undefined {
    if (this.#asking !== undefined) return this.#asking;
    const { clock } = this.#fleet;
    const askedMs = clock.monoMs();
    const neighbours = this.#neighbours();
    if (neighbours.length === 0) {
      this.#checkedMs = askedMs;
      return undefined;
    }
    const checked = new Promise<void>((resolve) =>
      this.#askRegion(neighbours, () => {
        this.#checkedMs = Math.max(this.#checkedMs, askedMs);
        resolve();
      }),
    );
    return (this.#asking = inTime(clock, renewMs, checked).then(() => (this.#asking = undefined)));
  }

  #askRegion(neighbours: readonly MemberView[], onEnough: () => void): void {
    const fleet = this.#fleet;
    const replied = [fleet.self('lan')];
    let hasWaited = false;
    const asked = neighbours.filter(isLive).map(async (member) => {
      if (!(await this.learnFrom(member))) return;
      replied.push(member);
      if (hasWaited && this.#isQuorum(replied)) onEnough();
    });
    void inTime(fleet.clock, stragglerMs, Promise.all(asked)).then(async () => {
      hasWaited = true;
      if (this.#isQuorum(replied) || (await this.#learnFromRoot())) onEnough();
    });
  }

  /** Resolves to whether this replica has the log of the root zone, and what its owner was told. */
  async #learnFromRoot(): Promise<boolean> {
    const fleet = this.#fleet;
    const root = rootServers(fleet);
    const confirmation = fleet.confirm({ kind: 'key', key: '' });
    const hasLearnt = await new Promise<boolean>((resolve) => {
      let replies = 0;
      const asked = root.filter(isLive).map(async (server) => {
        const isSelf = server.facts.id === fleet.self('lan').facts.id;
        if ((isSelf || (await this.learnFrom(server))) && 2 * ++replies > root.length) resolve(true);
      });
      void Promise.all(asked).then(() => resolve(false));
    });
    return hasLearnt && (await confirmation).kind === 'confirmed';
  }

  /** Resolves to whether this replica has what that gateway was told. */
  async learnFrom(member: MemberView): Promise<boolean> {
    // A gateway of the last release cannot reply. It counts, or an upgrade would leave a group without a quorum.
    if (!hearsRevocations(member.facts)) return true;
    const told = await this.#call(member, encode([]), this.#fleet.ownerWaitMs);
    return told !== undefined && this.#fetch(told, member.facts.id).catch(() => false);
  }

  /** Servers that have left do not count, so `force-leave` helps also where a group has lost its majority. */
  #isQuorum(some: readonly MemberView[]): boolean {
    const all = [this.#fleet.self('lan'), ...this.#neighbours()].map(({ facts }) => facts.id);
    const groups = this.#fleet.groups
      .list()
      .map(({ seats }) => all.filter((id) => seats.some(({ nodeId }) => nodeId === id)))
      .filter((servers) => servers.length > 0);
    return (groups.length > 0 ? groups : [all]).some(
      (ids) => 2 * some.filter(({ facts }) => ids.includes(facts.id)).length > ids.length,
    );
  }

  async #call({ facts }: MemberView, body: Uint8Array, waitMs: number): Promise<Uint8Array | undefined> {
    const result = await this.#fleet.call(facts.id, 'revocations', body, waitMs);
    return result.ok ? result.body : undefined;
  }

  /** Resolves to whether this replica has got what a neighbour has named. */
  async #fetch(body: Uint8Array, from: string): Promise<boolean> {
    const isNew = ({ origin, seq }: LogPosition): boolean => seq > (this.#told.get(origin) ?? 0);
    const positions = positionsForm.parse(decode(body)) as LogPosition[];
    const fetched = positions.filter(isNew).map(async (position) => {
      const has = await this.#fleet.untilHas(position, from);
      if (has && isNew(position)) this.#told.set(position.origin, position.seq);
      return has;
    });
    return !(await Promise.all(fetched)).includes(false);
  }

  /** Logs that were removed since are left out. */
  #packed(): Uint8Array {
    const positions = [...this.#told].map(([origin, seq]) => ({ origin, seq }) as LogPosition);
    return encode(positions.filter((position) => this.#fleet.hasUpTo(position)));
  }

  /** Failed gateways count, since they may only be cut off. */
  #neighbours(): readonly MemberView[] {
    const { region } = this.#fleet.self('lan').facts;
    return otherMembers(this.#fleet).filter(({ facts }) => facts.region === region);
  }
}
