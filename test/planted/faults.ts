import { groupFaults } from './group-faults.ts';
import { lightAgentFaults } from './light-agent-faults.ts';
import { sharingFaults } from './sharing-faults.ts';
import { sickServerFaults } from './sick-server-faults.ts';
import { stagedFaults } from './staged-faults.ts';

/** A fault that gateways have had, as a change of one place in the code. */
export interface PlantedFault {
  readonly name: string;
  readonly file: string;
  /** Text that the file has exactly once, and what takes its place. */
  readonly change: readonly [string, string];
  /** What must notice it: tests of a file below test/ with this in their titles, or a seed of `npm run sim`. */
  readonly caughtBy: readonly [file: string, title: string] | 'simulator';
  /** Left out: `--moves --gateways 3`. */
  readonly simulatorFlags?: readonly string[];
  /** The oldest Consul that the test runs with. */
  readonly since?: string;
}

const move = 'migration/steps/authority-move.ts';
const keyRouter = 'migration/routing/key-router.ts';
const identity = 'migration/consul/cluster/consul-identity.ts';
const scenarios = 'sim/scenarios';
const bypassTest = 'migration/report/bypass/bypass';
const replicationTest = 'migration/replication/keys/key-replication';
const heldLocks = 'sim/held-locks';
const sourceLocks = 'migration/locks/source-locks.ts';
const afterCutover = 'migration/locks/locks-after-cutover.ts';
const askConsul = 'migration/acl/ask-consul';

/** `npm run planted` puts each of them back. */
export const plantedFaults: readonly PlantedFault[] = [
  ...groupFaults,
  ...sickServerFaults,
  ...sharingFaults,
  ...lightAgentFaults,
  ...stagedFaults,
  // The tests of these four assert nothing but that the gate acl-verdicts is green: asking Consul is what notices them.
  {
    name: 'acl-verdicts: the default policy is taken from the asked agent',
    file: 'migration/acl/read-acl.ts',
    change: [
      'if (shown !== undefined) return shown;',
      "if ((await readAgentSettings(source, ownToken)).defaultPolicy === 'allow') return 'allow';",
    ],
    caughtBy: [askConsul, 'is green for ordinary policies through a client'],
  },
  {
    name: "acl-verdicts: policies are scoped by the gateways' datacenter",
    file: 'migration/acl/source-access.ts',
    change: ['storedDatacenter(phases.source) ?? ', ''],
    caughtBy: [askConsul, 'scoped to a datacenter'],
  },
  {
    name: 'acl-verdicts: a rule in another spelling is dropped',
    file: 'compat/acl/rules.ts',
    change: ["(keys[0]?.text ?? '').toLowerCase()", "(keys[0]?.text ?? '')"],
    caughtBy: [askConsul, 'unusual spelling'],
  },
  {
    name: 'acl-verdicts: the variable of a template is lost',
    file: 'migration/acl/source-tokens.ts',
    change: ["each.TemplateVariables?.name ?? ''", "''"],
    caughtBy: [askConsul, 'a template with a variable'],
    since: '1.17',
  },
  {
    name: 'grapevine snapshot restores the source',
    file: 'cli/fleet/snapshot.ts',
    change: ["'/v1/grapevine/snapshot'", "'/v1/snapshot'"],
    caughtBy: ['migration/operators/snapshots', 'leaves Consul alone'],
  },
  {
    name: 'an archive of one side is given for both',
    file: 'migration/snapshots/snapshot-requests.ts',
    change: ['if (authorities.size === 1)', 'if (true)'],
    caughtBy: ['migration/routing/phase-interceptor', 'no archive'],
  },
  {
    name: 'what the copier stored counts as its own write',
    file: 'migration/report/bypass/bypass.ts',
    change: ['copied.has(nameOf({ key, index: row.stamp }))', 'false'],
    caughtBy: [bypassTest, 'not taken for its own'],
  },
  {
    name: 'a new copier forgets unexplained writes',
    file: 'migration/report/bypass/bypass.ts',
    change: ['of stored.open()', 'of []'],
    caughtBy: [bypassTest, 'next copier'],
  },
  {
    name: 'a cutover compares before all logs are here',
    file: move,
    change: ['await actions.untilSeen(copier, [...heads.values()], leftMs());', ''],
    caughtBy: 'simulator',
  },
  {
    name: 'a cutover raises no term key',
    file: move,
    change: [', actions.raiseTermKey(waitMs)]', ']'],
    caughtBy: 'simulator',
  },
  {
    name: 'a move does not wait for open writes',
    file: 'migration/routing/phase-interceptor.ts',
    change: ['this.#underWay.writes(of, prefix) + unstored', '0'],
    caughtBy: [scenarios, 'on its way to Consul'],
  },
  {
    name: 'nobody proves its hold',
    file: move,
    change: ['await provePauses();', ''],
    caughtBy: 'simulator',
  },
  {
    name: 'a panic forgets the term key',
    file: keyRouter,
    change: ['dual.writeAtConsul(request, parsed.command, guarded)', 'undefined'],
    caughtBy: 'simulator',
  },
  {
    name: 'a restart forgets a panic',
    file: 'migration/fleet/panicked-rules.ts',
    change: ['schema.parse(decode(value))', '{}'],
    caughtBy: [scenarios, 'a panic'],
  },
  {
    name: 'a gateway that missed a cutover reads consistently at the source',
    file: keyRouter,
    change: ['rules().filter(isGuarded)', '[]'],
    caughtBy: 'simulator',
  },
  {
    name: 'the way back drops held locks',
    file: sourceLocks,
    change: ["this.#locks.get(key).isLost ? '' : session", "''"],
    caughtBy: 'simulator',
  },
  {
    name: 'held locks: a lock crosses without a twin',
    file: move,
    change: ['if (!isRollback) await pairHolders();', ''],
    caughtBy: [heldLocks, 'no twin yet'],
  },
  {
    name: 'held locks: a twin ends in the write pause',
    file: 'migration/migrator.ts',
    change: ["() => pauses.pauseOf('kv', '')", '() => undefined'],
    caughtBy: [heldLocks, 'deleted, not released'],
  },
  {
    name: 'held locks: the cutover frees the lock at Consul',
    file: 'migration/locks/rules/lock-ops.ts',
    change: ["[...unlock(holder), { verb: 'lock', session: keeper }]", 'unlock(holder)'],
    caughtBy: [heldLocks, 'keeps its holder'],
  },
  {
    name: 'held locks: the keeper does not wait for all gateways',
    file: sourceLocks,
    change: ['void untilApplied()', 'void Promise.resolve()'],
    caughtBy: [heldLocks, 'hears late'],
  },
  {
    name: 'held locks: a kept key is deleted at Consul',
    file: sourceLocks,
    change: ['return this.#locks.get(key).isKept;', 'return false;'],
    caughtBy: [heldLocks, 'keeps its holder'],
  },
  {
    name: 'held locks: a lock that is first taken after the cutover has no keeper',
    file: sourceLocks,
    change: ['if (isLock && !this.keeps(key))', 'if (false)'],
    caughtBy: [heldLocks, 'first taken after'],
  },
  {
    name: 'held locks: a lock that is first taken in final has no keeper',
    file: 'migration/locks/final-locks.ts',
    change: ['if (key !== undefined) this.#committed(key);', ''],
    caughtBy: [heldLocks, 'first taken in'],
  },
  {
    name: 'held locks: a lock that is released before the write pause of a rollback is free at Consul',
    file: sourceLocks,
    change: ['if (isFreed) this.#paused.add(key);', ''],
    caughtBy: ['sim/many-locks', 'early return'],
  },
  {
    name: 'held locks: deleted keys stay at Consul without end',
    file: sourceLocks,
    change: ['if (isKept && !isLasting) this.#deleted.add(key);', ''],
    caughtBy: [heldLocks, 'a later lock'],
  },
  {
    name: 'held locks: a rollback restores all locks in its write pause',
    file: sourceLocks,
    change: ['new Set(pausedLocks(kept))', 'new Set(this.#keptKeys())'],
    caughtBy: ['sim/many-locks', 'can be rolled back'],
  },
  {
    name: 'held locks: a lock is granted before the keeper has it',
    file: afterCutover,
    change: ['owner === undefined', 'true'],
    caughtBy: [heldLocks, 'before the keeper'],
  },
  {
    name: 'held locks: a free lock is refused while Consul does not respond',
    file: afterCutover,
    change: ["return { kind: 'unknown', text };", "return { kind: 'delayed' };"],
    caughtBy: [heldLocks, 'never `false`'],
  },
  {
    name: 'held locks: a lock-delay ends with the cutover',
    file: afterCutover,
    change: ["return 'delayed';", "return 'free';"],
    caughtBy: [heldLocks, 'a lock-delay'],
  },
  {
    name: 'held locks: a rollback lowers LockIndex',
    file: sourceLocks,
    change: ['const lockIndexMax = 100_000;', 'const lockIndexMax = 0;'],
    caughtBy: [heldLocks, 'keeps its holder'],
  },
  {
    name: 'held locks: a rollback that is called off leaves the locks at Consul',
    file: move,
    change: ['actions.keepLocks()', 'Promise.resolve()'],
    caughtBy: [heldLocks, 'called off'],
  },
  {
    name: 'held locks: the TTL of a moved session starts at once',
    file: 'migration/locks/ttl-starts.ts',
    change: ["session.ttl === '' ?", 'true ?'],
    caughtBy: [heldLocks, 'the TTL'],
  },
  {
    name: 'the locks of a failed gateway are released at once',
    file: 'src/node/sessions/lost-sessions.ts',
    change: ['sinceMs + renewalMsMax + sessionTtlMultiplier * this.#ttlMsOf(session.ttl)', 'sinceMs'],
    caughtBy: [scenarios, 'a lock'],
  },
  {
    name: 'a renewal does not ask the owners of its locks',
    file: 'compat/fleet/session-renewals.ts',
    change: ['return [...keys.values()];', 'return [];'],
    caughtBy: ['fleet/lock-partition', ''],
  },
  {
    name: 'a lock is granted before the gateway of its session knows of it',
    file: 'src/node/sessions/intent-requests.ts',
    change: ['intentsAt.includes(renewerId)', 'true'],
    caughtBy: ['sim/sessions', 'is not renewed'],
  },
  {
    name: 'silence ends the startup check',
    file: 'src/node/startup/startup-check.ts',
    change: ['if (!isEnough && nowMs < this.#dueMs) return undefined;', ''],
    caughtBy: ['sim/starts', 'restored from a copy'],
  },
  {
    name: 'an owner with an empty disk decides before it has its keys',
    file: 'src/node/startup/completeness.ts',
    change: ['replica.zonesPaused = !this.#isComplete;', ''],
    caughtBy: ['sim/starts', 'owned before'],
  },
  {
    name: 'a forwarded write waits for the broadcast alone',
    file: 'src/node/requests/applied-waiters.ts',
    change: ['this.#fetch(position, from);', ''],
    caughtBy: ['sim/starts', 'a cut link'],
  },
  {
    name: 'a grant carries no lock-delays',
    file: 'src/state/kv/lock-delays.ts',
    change: ['of lockDelays)', 'of [])'],
    caughtBy: ['node/fleet-locks', 'keep their lock-delay'],
  },
  {
    name: 'durations follow the wall clock',
    file: 'src/state/write-scope.ts',
    change: ['now.monoMs', 'now.wallUs / 1000'],
    caughtBy: ['state/kv-locks', 'clock'],
  },
  {
    name: 'a zone that was delegated after the cutover is not copied back',
    file: 'migration/reverse/keys/key-reverse-replication.ts',
    change: ['owners.some(({ isOwn: isMine }) => isMine)', 'gateway.ownerOf(prefix) === gateway.nodeId'],
    caughtBy: 'simulator',
  },
  {
    name: 'hidden services are deleted where an old source has ACLs',
    file: 'migration/replication/catalog/hidden-entries.ts',
    change: ['allowed[i] === true', 'true'],
    caughtBy: ['migration/replication/catalog/hidden-entries-real-consul', 'deregistered'],
  },
  {
    name: 'the transaction of an ordinary token needs no lease',
    file: 'migration/dual-write/term-checked-txns.ts',
    change: ['this.#underLease(plan.rules,', 'this.#underLease([],'],
    caughtBy: ['sim/leased-writes', 'nothing else'],
  },
  {
    name: 'a write that outlives its lease is acknowledged',
    file: 'migration/dual-write/leased-writes.ts',
    change: ['unwritten.has(sent.kind)', 'true'],
    caughtBy: ['sim/leased-writes', 'seconds late'],
  },
  {
    name: 'a refused migration token fails the writes of clients',
    file: 'migration/dual-write/term-checked-txns.ts',
    change: ['if (outcome.denied)', 'if (false)'],
    caughtBy: ['migration/dual-write/refused-token', 'a client writes'],
  },
  {
    name: 'one refused registration keeps the others back',
    file: 'migration/reverse/rules/transient-error.ts',
    change: ['status === 500 && troubles.test(text)', 'true'],
    caughtBy: ['migration/reverse/catalog/catalog-reverse-replication', 'a refused registration'],
  },
  {
    name: 'a server without its id is another cluster',
    file: identity,
    change: ['servers.length < listed.length', 'false'],
    caughtBy: [replicationTest, 'without its id'],
  },
  {
    name: 'a new copier takes replaced servers for another cluster',
    file: identity,
    change: ['...(agreed.servers ?? []), ', ''],
    caughtBy: [replicationTest, 'by a new copier'],
  },
  {
    name: "a group's new leader replicates into another cluster",
    file: identity,
    change: [
      'const other = otherCluster([...(source?.servers ?? []), ...(isSameId',
      'const other = otherCluster([...(isSameId',
    ],
    caughtBy: ['sim/other-consul', 'next leader'],
  },
  {
    name: 'the catalog is exported into another cluster',
    file: 'migration/reverse/catalog/catalog-reverse-replication.ts',
    change: ["cluster.kind === 'other'", 'false'],
    caughtBy: ['sim/other-consul', 'no registration'],
  },
  {
    name: "deregistrations after the catalog's cutover do not reach Consul",
    file: 'migration/reverse/rules/wanted-nodes.ts',
    change: ['removed.push({ kind, id })', 'continue'],
    caughtBy: 'simulator',
  },
  {
    name: 'large: reverse replication overwrites a direct write that the cutover has missed',
    file: 'migration/reverse/rules/reverse-action.ts',
    change: [' && known.unseen !== true', ''],
    caughtBy: ['sim/large-cutover', 'nobody crashes'],
  },
  {
    name: "large: the gateways' records of writes are not read",
    file: 'migration/replication/cutover/comparison.ts',
    change: ['return targets ?? [];', 'return [];'],
    caughtBy: ['sim/large-cutover', 'every write through a gateway'],
  },
  {
    name: 'large: a restore before the write pause goes unnoticed',
    file: 'migration/replication/cutover/comparison.ts',
    change: [' || !(await stillStands(this.#deps, checkpoint))', ''],
    caughtBy: ['sim/large-cutover', 'has been restored'],
  },
  {
    name: 'large: the write pause expires while the term key is raised',
    file: move,
    change: ['const resetMs = 5000;', 'const resetMs = 0;'],
    caughtBy: ['sim/large-cutover', 'fails no write'],
  },
  {
    name: 'a rebuilt host is refused for good',
    file: 'src/swim/push-pull-exchange.ts',
    change: ['core.replaced(holder);', ';'],
    caughtBy: ['swim/going', 'was rebuilt'],
  },
  {
    name: 'the hold ends before all gateways know the step',
    file: move,
    change: ['await untilAllSee([outcome.head], learnMs).catch(() => {});', ''],
    caughtBy: [scenarios, 'hears late'],
  },
  {
    name: 'a context names 256 logs at most',
    file: 'src/replication/superseded.ts',
    change: ['if (seen.length > 0)', 'if (seen.length > 0 && context.length < 256)'],
    caughtBy: ['replication/superseded', 'there are 300'],
  },
  {
    name: 'a database from before a removal of logs is taken in',
    file: 'src/node/replica/log-removal.ts',
    change: ['removals.some((id) => this.#removals.includes(id))', 'true'],
    caughtBy: ['sim/log-removal', 'an older database'],
  },
  {
    name: 'a newcomer keeps its agreement beside an old database',
    file: 'src/node/replica/log-removal.ts',
    change: ['else this.#set([this.#done]);', ''],
    caughtBy: ['sim/log-removal', 'its state from an old database'],
  },
  {
    name: 'peers undo a removal of logs',
    file: 'src/node/replica/log-removal.ts',
    change: ['if (this.#done === 0) return message;', 'return message;'],
    caughtBy: ['sim/log-removal', 'hand it back'],
  },
  {
    name: 'a removal of logs does not wait for all members',
    file: 'src/node/replica/log-removal.ts',
    change: ['lagging.length === 0 && ', ''],
    caughtBy: ['sim/log-removal', 'has not agreed'],
  },
  {
    name: 'a late write of an earlier owner makes a key contested',
    file: 'migration/reverse/keys/source-continuity.ts',
    change: ['await stopEarlierOwners(gateway, consul, prefix);', ''],
    caughtBy: ['migration/reverse/keys/earlier-owners', ''],
  },
  {
    name: 'the way back ends lock-delays',
    file: 'src/state/zones/commands.ts',
    change: ['ownerId === nodeId && !lent', 'ownerId === nodeId'],
    caughtBy: ['migration/locks/lent-lock-delays', ''],
  },
  {
    name: 'growing site: servers that arrive later form no group',
    file: 'compat/fleet/auto-group.ts',
    change: ['return groups.length === 0 || unplacedZones(machine, isInRegion).length > 0;', 'return false;'],
    caughtBy: ['sim/growing-site', 'outlives the first one'],
  },
  {
    name: 'growing site: the group takes a zone that was given to one gateway',
    file: 'compat/fleet/auto-group.ts',
    change: ['!isPlaced(zone)', 'true'],
    caughtBy: ['sim/growing-site', 'given to one gateway'],
  },
  {
    name: 'conflicts grow without a bound',
    file: 'src/io/store/sqlite/side-tables.ts',
    change: ['id - conflictsMax', '0'],
    caughtBy: ['io/store/stores', 'of more conflicts'],
  },
  {
    name: 'a restarted gateway writes before it has asked for its log',
    file: 'src/node/startup/startup-check.ts',
    change: ['this.#isOver = !options.rejoins &&', 'this.#isOver = true ||'],
    caughtBy: [scenarios, 'a backup'],
  },
  {
    name: 'a database that is put back at the start goes unnoticed',
    file: 'daemon/gateway/open-state.ts',
    change: [
      'earlyWatch ?? (file === undefined ? undefined : databaseWatch(file))',
      '() => databaseWatch(file)()',
    ],
    caughtBy: ['daemon/open-state', 'put back'],
  },
  {
    name: 'the deletion of a tree misses keys that are not stored yet',
    file: 'migration/dual-write/dual-writer.ts',
    change: ['targets.some(isTree)', 'false'],
    caughtBy: ['migration/dual-write/shared-commits', 'of a tree'],
  },
  {
    name: 'a way back copies nothing under its hold',
    file: move,
    change: ['? drainReverse(leftMs(), true) :', '? undefined :'],
    caughtBy: 'simulator',
  },
];
