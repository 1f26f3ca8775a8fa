import type { PlantedFault } from './faults.ts';
import { freshnessFaults } from './freshness-faults.ts';

const group = 'src/group/group.ts';
const leader = 'src/group/leader.ts';
const follower = 'src/group/follower.ts';
const server = 'src/group/server.ts';
const model = ['group/model', 'random histories'] as const;
const scripted = (title: string): PlantedFault['caughtBy'] => ['group/group', title];
const rule = (number: number): PlantedFault['caughtBy'] => ['group/rules', `rule ${number}:`];
const inGateway = (title: string): PlantedFault['caughtBy'] => ['sim/group-rules', title];
const migrating = (title: string): PlantedFault['caughtBy'] => ['sim/group-migration', title];
const handover = (title: string): PlantedFault['caughtBy'] => ['node/group-sessions', title];
const moving = (title: string): PlantedFault['caughtBy'] => ['sim/regions/session-moves', title];
const writer = 'src/node/groups/group-writer.ts';
const continuity = 'migration/reverse/keys/source-continuity.ts';

function fault(
  name: string,
  file: string,
  text: string,
  faulty: string,
  caughtBy: PlantedFault['caughtBy'] = model,
): PlantedFault {
  return { name: `group: ${name}`, file, change: [text, faulty], caughtBy };
}

/** Each rule of src/group/rules.ts removed, and what reads, locks, a migration and large commands need in a group. */
export const groupFaults: readonly PlantedFault[] = [
  ...freshnessFaults,
  {
    name: 'lent: late relays count after their zone was taken back',
    file: 'src/state/zones/zones.ts',
    change: ['successor === undefined || isWithin(successor, writer)', 'true'],
    caughtBy: ['node/lent-zones', 'makes late relays conflicts'],
  },
  {
    name: 'lent: an older value of Consul wins by the new term of its zone',
    file: 'src/state/migration/mirror.ts',
    change: ['!scope.isLentSince(row)', 'true'],
    caughtBy: ['node/lent-zones', 'newer values over older ones'],
  },
  {
    name: 'rollback: a late deletion of an unchanged key is not checked',
    file: 'migration/replication/keys/key-copier.ts',
    change: ['row.stamp <= this.#earlierIndexMax', 'false'],
    caughtBy: ['sim/rollback-keeps-rows', 'unchanged keys'],
  },
  {
    name: 'rollback: the next copier trusts leaves with unchanged keys',
    file: 'migration/replication/keys/key-replication.ts',
    change: ['!this.copier.hasEarlierCopies', 'true'],
    caughtBy: ['sim/rollback-keeps-rows', 'unchanged keys'],
  },
  {
    name: "a region believes another region's rumour of its own server",
    file: 'src/swim/core.ts',
    change: ['this.#isRumour(update, current, sender)', 'false'],
    caughtBy: ['sim/wan-cut', 'releases no lock'],
  },
  fault(
    'rule 1: a server votes twice in one ballot',
    group,
    'if (server.votedFor !== null && server.votedFor !== candidate.id) return;',
    '',
  ),
  fault(
    'rule 1: a restart forgets the vote',
    server,
    'saveVote(this.#vote)',
    'saveVote({ ballot, votedFor: null })',
    rule(1),
  ),
  fault('rule 2: a server votes for an older slot', group, 'if (isOlder(slot, server.slot)) return;', ''),
  fault(
    'rule 2: slots are compared without their ballots',
    group,
    'isOlder(slot, server.slot)',
    'slot.number < (server.slot?.number ?? 0)',
    rule(2),
  ),
  fault(
    'rule 3: a server takes offers of an earlier ballot',
    group,
    'if (message.ballot === server.ballot) this.#handle(message);',
    "if (message.ballot === server.ballot) this.#handle(message); else if (message.kind === 'offer' && message.slot && !this.#leading && isOlder(server.slot, message.slot) && server.port.hasBasis(message.slot, message.from)) { server.take(message.slot); server.port.send(message.from, { ...message, kind: 'held', from: server.self, to: message.from.id, taken: message.slot.number, received: message.slot.number, mayLead: true }, false); }",
    rule(3),
  ),
  fault(
    'rule 3: a late offer replaces a newer slot',
    follower,
    ' && isOlder(this.#kept ?? server.slot, slot)',
    '',
  ),
  fault(
    'rule 4: a server takes a slot without the log before it',
    follower,
    ' || !this.#server.port.hasBasis(this.#kept, this.leader)',
    '',
  ),
  fault(
    'rule 6: the leader merges before a majority holds the slot',
    leader,
    'this.#server.take(slot);',
    'this.#server.take(slot); this.#server.port.merge(slot);',
  ),
  fault(
    'rule 6: a standby merges once it and the leader are a majority',
    follower,
    'this.#taken <= this.#chosen',
    '(this.#taken <= this.#chosen || this.#server.slot?.seating.flat().length === 3)',
  ),
  fault(
    'rule 6: a standby merges on the word of another ballot',
    follower,
    'this.#taken > 0 && this.#taken <= this.#chosen',
    '(this.#server.slot?.number ?? 0) <= this.#chosen',
  ),
  fault(
    'rule 7: a new leader drops the entries of its slot',
    leader,
    'ballot: server.ballot };',
    'ballot: server.ballot, ...(!server.isChosen && { entries: [] }) };',
  ),
  fault(
    'rule 7: a new leader serves at once if it has merged its slot',
    leader,
    'this.#open(this.#inherited);',
    'const { slot, isChosen } = server; this.#open(this.#inherited); if (isChosen && slot?.seating.length === 1) this.#chosen = slot;',
    rule(7),
  ),
  fault(
    'rule 8: the leader confirms a read without a round',
    leader,
    'round: this.#round + 1, done',
    'round: 0, done',
    rule(8),
  ),
  fault(
    'rule 8: a round from before the read confirms it',
    leader,
    'round: this.#round + 1, done',
    'round: this.#round, done',
    rule(8),
  ),
  fault('rule 9: seats change in one step', leader, '[...seating, this.#wanted]', '[this.#wanted]'),
  fault(
    'rule 9: in the first step the new seats alone elect',
    group,
    'must(this.#server.slot).seating,',
    'must(this.#server.slot).seating.slice(-1),',
  ),
  fault(
    'rule 10: a wiped server keeps its seat',
    'src/group/server.ts',
    'this.self = options.self;',
    'this.self = { ...options.self, id: `${options.self.id.slice(0, -1)}0` };',
  ),
  fault(
    'an offer leaves before the ballot of its leader is on disk',
    leader,
    'isEarly = other.round > 0',
    'isEarly = true',
    scripted('loses power'),
  ),
  fault(
    'a server votes before its startup check is over',
    group,
    'server.self.id || !server.port.isReady()) return;',
    'server.self.id) return;',
    scripted('startup check'),
  ),
  fault(
    'a restored disk goes unnoticed',
    follower,
    'if (acknowledged > this.#taken) return server.port.lostSlot();',
    '',
    scripted('restored'),
  ),
  fault(
    'a server stands without a trial',
    group,
    'this.#standMs) this.#stand(true);',
    'this.#standMs) this.#stand(false);',
    scripted('cut off'),
  ),
  fault(
    'a server that hears a leader says yes in a trial',
    group,
    'if (this.leader !== undefined && this.#silentMs < server.presentMs) return;',
    '',
    scripted('cut off'),
  ),
  fault(
    'a stall of the loop counts as silence',
    'src/group/timing.ts',
    'Math.min(nowMs - this.realMs, 1.5 * heartbeatMs)',
    'nowMs - this.realMs',
    scripted('stall'),
  ),
  fault(
    'waits do not grow after failed elections',
    'src/group/timing.ts',
    'return 2 **',
    'return 1 **',
    scripted('slow'),
  ),

  fault(
    'rule 5: a slot does not rest on the sessions of its locks',
    writer,
    'basis.push(core.store.get(Kind.session, row.ix))',
    'basis.push()',
    inGateway('its session'),
  ),
  fault(
    'rule 5: a slot does not rest on its grants',
    writer,
    'basis = this.#basisOfZones()',
    'basis = this.#basisOfZones().slice(0, 1)',
    inGateway('its grant'),
  ),
  fault(
    'rule 5: a slot does not rest on what its fences count',
    'src/node/groups/group-seat.ts',
    '!this.#lacksEarlierLogs(slot.restsOn)',
    'true',
    inGateway('earlier owner'),
  ),
  fault(
    'rule 13: reads do not wait for a merge that was lost with the power',
    'compat/fleet/gossip-fleet.ts',
    '!machine.groups.mayHaveLostMerge',
    'true',
    ['node/sick-servers', 'power cut'],
  ),
  fault(
    'rule 11: a repeated write is not looked up',
    'src/node/groups/group-leader.ts',
    'route.isRepeat ?',
    'false ?',
    ['node/groups', 'exactly once'],
  ),
  fault(
    'rule 11: a leader takes writes that were meant for another ballot',
    'src/node/requests/owned-commands.ts',
    'leadership?.ballot !== ballot',
    'leadership === undefined',
    inGateway('rule 11'),
  ),
  fault(
    "rule 12: a leader's command is forwarded to its successor",
    'src/node/gateway-machine.ts',
    'if (as !== undefined) return this.#propose(token, command, as);',
    '',
    inGateway('rule 12'),
  ),
  fault(
    'rule 8: a renewal waits for no majority',
    'compat/fleet/session-renewals.ts',
    "if (groupId !== undefined) scopes.push({ kind: 'ballot', id: groupId });",
    '',
    ['node/group-sessions', 'cut off'],
  ),
  fault(
    'sessions: an owner grants a lock without telling the group',
    'src/node/sessions/intent-requests.ts',
    '!groups.has(renewerId) && intentsAt',
    'groups.has(renewerId) || intentsAt',
    ['node/group-sessions', 'never heard'],
  ),
  fault(
    'sessions: a new leader does not look for failed checks',
    'src/node/groups/group-sessions.ts',
    'this.#decide(invalidateFailedSessions);',
    '',
    ['node/group-sessions', 'had no leader'],
  ),
  fault(
    'sessions: a lock-delay is a local row of the draft',
    'src/state/kv/lock-delays.ts',
    'if (scope.groupId === undefined) scope.put(',
    'if (true) scope.put(',
    ['node/group-sessions', 'runs in full'],
  ),
  fault(
    'sessions: a new leader does not wait again for lost sessions',
    'src/node/sessions/lost-sessions.ts',
    'Math.max(failedMs, givenMs, ...ownedMs)',
    'failedMs',
    ['node/group-sessions', 'whole time again'],
  ),
  fault(
    'job: the next leader does not finish a deletion',
    'src/node/groups/group-leader.ts',
    'if (job !== null) this.#running',
    'if (false) this.#running',
    ['node/group-jobs', 'nobody repeats'],
  ),
  fault(
    'migration: a deposed leader sets the term key back',
    'migration/steps/authority-move.ts',
    "if (isInDoubt) return { ...outcome, kind: 'in-doubt' };",
    '',
    migrating('open batch'),
  ),
  fault(
    'migration: the next leader leaves the term key raised',
    'migration/steps/term-key-restore.ts',
    '!actsFor(gateway, zone.ownerId)',
    'zone.ownerId !== gateway.nodeId',
    migrating('sets back'),
  ),
  fault(
    'migration: a returning leader goes on where it had stopped',
    continuity,
    'sum + ballot, 0)',
    'sum + 0 * ballot, 0)',
    migrating('returns'),
  ),
  fault(
    'migration: a new leader does not stop the other servers',
    'migration/reverse/keys/source-continuity.ts',
    'gateway.serversOf(ownerId) ?? ',
    '',
    migrating('late write'),
  ),
  fault(
    'handover: the timer of the earlier gateway ends the session',
    'src/node/replica/ownership.ts',
    'command.isExpiry === true ? [] : ',
    '',
    handover('late timer'),
  ),
  fault(
    'handover: a session goes to the group with an open intent',
    'src/node/sessions/session-handover.ts',
    'if (isOwn && hasIntents(replica.view, id)) continue;',
    '',
    handover('outcome is known'),
  ),
  fault(
    'moves: a lock is decided without a second look at its session',
    'src/node/groups/group-leader.ts',
    'if (!hasIntents()) return lacksIntent;',
    '',
    moving('right after the move'),
  ),
  fault(
    'moves: the earlier leader expires a session',
    'src/node/groups/group-sessions.ts',
    'row !== undefined && scope.isOwn(row)',
    'row !== undefined',
    moving('runs out during the move'),
  ),
  fault(
    'moves: the wait for a lost session does not start again',
    'src/node/sessions/lost-sessions.ts',
    'this.#givenMs.set(id, monoMs);',
    '',
    moving('waits the whole time'),
  ),
  fault(
    'moves: a session moves with an open intent',
    'src/node/sessions/session-moves.ts',
    'if (hasIntents(replica.view, id)) return undefined;',
    '',
    moving('acquisition may be open'),
  ),
  fault(
    'moves: a renewal among lone gateways does not name its session',
    'compat/fleet/session-renewals.ts',
    'this.#ask(scope, id)',
    'this.#ask(scope)',
    moving('a gateway to a gateway is not renewed'),
  ),
  fault(
    "handover: a lock's owner confirms a session that it counts as lost",
    'src/node/requests/rpc.ts',
    'id !== nodeId && owner(id)?.reachable === false',
    'false',
    handover('takes it for'),
  ),
  fault(
    'handover: the group does not look at the checks of the session',
    'src/node/replica/follow-up-writes.ts',
    'invalidateIfFailed(scope, after);',
    '',
    handover('only the group has seen'),
  ),
  fault(
    'migration: a new leader overwrites contested keys',
    continuity,
    'await this.#takeContested(',
    'if (false) await this.#takeContested(',
    migrating('stays contested'),
  ),
];
