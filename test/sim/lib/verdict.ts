import type { OriginId } from '../../../src/crdt/log-entry.ts';
import { headOf, missingRanges, noSeqs, unionRanges, type SeqRanges } from '../../../src/crdt/seq-ranges.ts';
import { isReplicated, Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';
import { byKey, type RegisterOperation } from '../../support/history/history.ts';
import { checkLinearizable } from '../../support/history/linearizability.ts';
import { lockModel, registerModel } from '../../support/history/models.ts';
import {
  checkMonotonicReads,
  checkNothingLost,
  checkReadYourWrites,
} from '../../support/history/session-guarantees.ts';
import { readReplica } from './clients.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { unreleasedLock } from './large-session.ts';
import { registerName, rowText, sameVersionAndBytes, type Accepted } from './ledger.ts';
import { RelayRules } from './relay-checks.ts';

/** Why the replicas are not equal yet; undefined once they are, and no gateway lacks an entry. */
export function difference(fleet: Fleet): string | undefined {
  const [first, ...others] = fleet.up;
  if (first === undefined) return 'nobody is up';
  const cluster = first.machine?.cluster;
  const expected = liveRegisters(first);
  for (const gateway of others) {
    if (gateway.machine?.cluster !== cluster) return `${gateway.name} is in another cluster`;
    const different = firstDifference(expected, liveRegisters(gateway));
    if (different !== undefined) return `${first.name} and ${gateway.name} differ: ${different}`;
  }
  return (
    missing(fleet) ??
    fleet.group.difference() ??
    unreleasedLock(fleet, first) ??
    fleet.migration.difference() ??
    fleet.observer.difference()
  );
}

/** Names entries that one gateway has and another one lacks, or that all lack although there are later ones. */
function missing(fleet: Fleet): string | undefined {
  const origins = new Map<OriginId, string>();
  for (const { machine } of fleet.up) {
    for (const { origin, nodeId } of machine?.replica.origins() ?? []) origins.set(origin, nodeId);
  }
  for (const [origin, nodeId] of origins) {
    let all: SeqRanges = noSeqs;
    for (const gateway of fleet.up) all = unionRanges(all, seenBy(gateway, origin));
    for (const gateway of fleet.up) {
      const lacking = missingRanges(all, seenBy(gateway, origin));
      if (lacking.length > 0) return `${gateway.name} lacks ${rangesOf(lacking)} of ${origin.slice(0, 8)}`;
    }
    // Entries that only a gateway had that was restored since are lost.
    const holes = missingRanges([{ from: 1, to: headOf(all) }], all);
    if (headOf(all) > 0 && holes.length > 0 && !fleet.observer.wasRestored(nodeId)) {
      return `nobody has ${rangesOf(holes)} of ${origin.slice(0, 8)}`;
    }
  }
  return undefined;
}

function seenBy({ machine }: SimGateway, origin: OriginId): SeqRanges {
  return machine?.replica.originLog(origin)?.seen ?? noSeqs;
}

function rangesOf(ranges: SeqRanges): string {
  return ranges.map(({ from, to }) => `${from}-${to}`).join(' ');
}

function liveRegisters(gateway: SimGateway): ReadonlyMap<string, Row> {
  const rows = new Map<string, Row>();
  for (const kind of gateway.store.kinds()) {
    if (!isReplicated(kind)) continue;
    for (const row of gateway.store.range(kind, '', undefined)) {
      if (row.value !== null) rows.set(registerName(row), row);
    }
  }
  return rows;
}

function firstDifference(a: ReadonlyMap<string, Row>, b: ReadonlyMap<string, Row>): string | undefined {
  for (const name of new Set([...a.keys(), ...b.keys()])) {
    const [x, y] = [a.get(name), b.get(name)];
    if (x === undefined || y === undefined || !sameVersionAndBytes(x, y)) {
      return `${x === undefined ? 'nothing' : rowText(x)} against ${y === undefined ? 'nothing' : rowText(y)}`;
    }
  }
  return undefined;
}

/** The final checks, with the problems that the observer found during the run. */
export function verdict(fleet: Fleet): readonly string[] {
  fleet.group.excuseLastBatch();
  fleet.observer.end();
  const problems = [...fleet.observer.problems];
  const different = difference(fleet);
  if (different !== undefined)
    problems.push(`not equal ${fleet.plan.settleMs} ms after healing: ${different}`);
  problems.push(...foldProblems(fleet));
  problems.push(
    ...historyProblems(fleet),
    ...lockProblems(fleet),
    ...fleet.leases.problems(),
    ...fleet.migration.leaders.problems(),
    ...fleet.migration.shared.problems(),
  );
  return problems;
}

type Register = Pick<Row, 'kind' | 'key'>;

/** The registers that some gateway has among its conflicts, without late relays. */
function conflictsOf(fleet: Fleet): ReadonlyMap<string, Register> {
  const law = new RelayRules(fleet);
  const names = new Map<string, Register>();
  for (const gateway of fleet.up) {
    for (const { origin, seq, kind, key, term } of gateway.store.setAside('conflicts', 0, Infinity)) {
      // `RelayRules` decides about relays.
      if (law.isLate({ origin, seq, row: { kind, key, term } })) continue;
      names.set(`${origin} ${seq} ${registerName({ kind, key })}`, { kind, key });
    }
  }
  return names;
}

/** Checks that the state is what follows from all accepted writes. */
function foldProblems(fleet: Fleet): readonly string[] {
  const problems: string[] = [];
  const conflicting = conflictsOf(fleet);
  const law = new RelayRules(fleet);
  const isConflict = (each: Accepted): boolean =>
    law.isLate(each) || conflicting.has(`${each.origin} ${each.seq} ${registerName(each.row)}`);
  const { excuses } = fleet;
  const mayConflict = ({ kind, key }: Register): boolean =>
    kind === Kind.kv ? excuses.covers(key) : excuses.takenOver.size + excuses.restored.size > 0;
  const unexplained = [...conflicting].filter(([, register]) => !mayConflict(register)).map(([name]) => name);
  if (unexplained.length > 0)
    problems.push(`conflicts without a takeover: ${unexplained.slice(0, 3).join(', ')}`);
  const all = fleet.ledger.fold((each) => !isConflict(each));
  const certain = fleet.ledger.fold((each) => !isConflict(each) && !each.perhapsLost);
  const perhaps = new Map<string, Row[]>();
  for (const each of fleet.ledger.accepted) {
    if (!each.perhapsLost) continue;
    const name = registerName(each.row);
    perhaps.set(name, [...(perhaps.get(name) ?? []), each.row]);
  }
  const [gateway] = fleet.up;
  if (gateway === undefined) return problems;
  const live = liveRegisters(gateway);
  for (const name of new Set([...all.keys(), ...live.keys()])) {
    const held = live.get(name);
    const expected = [all.get(name), certain.get(name), ...(perhaps.get(name) ?? [])].map((row) =>
      row?.value ? row : undefined,
    );
    const fits = expected.some((row) =>
      row === undefined || held === undefined ? row === held : sameVersionAndBytes(row, held),
    );
    if (!fits) {
      const [wanted] = expected;
      problems.push(
        `${name} is ${held === undefined ? 'not there' : rowText(held)}, all accepted writes come to ${wanted === undefined ? 'nothing' : rowText(wanted)}`,
      );
    }
  }
  return problems.slice(0, 5);
}

function historyProblems(fleet: Fleet): readonly string[] {
  const { clients, excuses, observer } = fleet;
  const operations = clients.registers.operations();
  const localReads = clients.localReads.operations();
  const problems: string[] = [];
  for (const [key, history] of byKey(operations)) {
    if (excuses.covers(key)) continue;
    const result = checkLinearizable(registerModel, history);
    if (result.kind === 'violated') problems.push(`${key} is not linearizable: ${result.explanation}`);
    if (result.kind === 'unknown') fleet.undecided.add(key);
  }
  const certain = localReads.filter(({ key }) => !excuses.covers(key));
  const writes = operations.filter(({ key }) => !excuses.covers(key));
  const lifeOf = (gateway: string, at: number): number => observer.lifeAt(gateway, at);
  problems.push(...checkMonotonicReads({ localReads: certain, writes, lifeOf }).slice(0, 3));
  problems.push(...checkReadYourWrites({ localReads: certain, writes, lifeOf }).slice(0, 3));
  const [gateway] = fleet.up;
  if (gateway !== undefined) {
    const isWrite = ({ call }: RegisterOperation): boolean => call.kind !== 'read';
    problems.push(
      ...checkNothingLost(writes.filter(isWrite), (key) => {
        const { value } = fleet.migration.finalValue(gateway, key) ?? readReplica(gateway, key);
        return value;
      }).slice(0, 3),
    );
  }
  return problems;
}

function lockProblems(fleet: Fleet): readonly string[] {
  const problems: string[] = [];
  for (const [key, history] of byKey(fleet.clients.locks.operations())) {
    if (fleet.excuses.covers(key)) continue;
    const result = checkLinearizable(lockModel, history);
    if (result.kind === 'violated') problems.push(`lock ${key}: ${result.explanation}`);
    if (result.kind === 'unknown') fleet.undecided.add(`lock ${key}`);
  }
  return problems;
}
