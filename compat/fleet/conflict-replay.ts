import { compareVersions } from '../../src/crdt/version.ts';
import type { Command, CommandOutcome, Propose } from '../../src/state/command.ts';
import { conflictById, isLockRelease, replayOf } from '../../src/state/zones/conflicts.ts';
import type { ReadView, SetAside } from '../../src/state/store.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import type { FleetOutcome, ReplayResult } from './fleet-port.ts';

export interface ConflictContext {
  readonly view: Pick<ReadView, 'setAside'>;
  readonly propose: Propose;
}

/** Highest number of conflicts handled at once. Their keys and values are in memory. */
const conflictsMax = 10_000;

/** Number of keys handled in parallel, since their owners may be far away. The value is an estimate. */
const keysAtOnce = 64;

/**
 * Writes conflicts again as new writes: locally if this gateway owns their zone, else through the owner. Conflicts of
 * one key are written in their original order. Without ids, all that were not replayed yet, except releases of locks.
 */
export function replayConflicts(
  orders: ConflictContext,
  ids: readonly string[] | undefined,
): Promise<readonly ReplayResult[]> {
  return forEachConflict(
    orders,
    ids,
    (conflict) => !conflict.replayed && !isLockRelease(conflict),
    (conflict) => replay(orders, conflict),
  );
}

/** Removes conflicts from this gateway permanently: those given, or all that were replayed. */
export function dropConflicts(
  orders: ConflictContext,
  ids: readonly string[] | undefined,
): Promise<readonly ReplayResult[]> {
  return forEachConflict(
    orders,
    ids,
    ({ replayed }) => replayed,
    async ({ id }) => outcomeOf(await proposed(orders, { kind: 'conflict-drop', id })),
  );
}

async function replay(orders: ConflictContext, conflict: SetAside): Promise<FleetOutcome> {
  const own = await proposed(orders, { kind: 'conflict-replay', id: conflict.id });
  if (own.kind !== 'not-owned') return outcomeOf(own);
  const write = replayOf(conflict);
  if (write === undefined) return outcomeOf(own);
  const handed = outcomeOf(await proposed(orders, write));
  if (handed.kind === 'refused') return handed;
  return outcomeOf(await proposed(orders, { kind: 'conflict-mark', id: conflict.id }));
}

async function forEachConflict(
  { view }: ConflictContext,
  ids: readonly string[] | undefined,
  byDefault: (conflict: SetAside) => boolean,
  work: (conflict: SetAside) => Promise<FleetOutcome>,
): Promise<readonly ReplayResult[]> {
  const results = new Map<string, ReplayResult>();
  const byKey = new Map<string, SetAside[]>();
  const wanted =
    ids === undefined ? view.setAside('conflicts', 0, conflictsMax).filter(byDefault) : named(view, ids);
  for (const conflict of wanted) {
    const key = `${conflict.kind} ${conflict.key}`;
    const existing = byKey.get(key);
    if (existing === undefined) byKey.set(key, [conflict]);
    else existing.push(conflict);
  }
  // Conflicts may have arrived newest first. Sorted, so that the last write of a key is also written last.
  const waiting = [...byKey.values()].map((conflicts) =>
    conflicts.toSorted((a, b) => compareVersions(a, b) || a.seq - b.seq),
  );
  const worker = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      for (const conflict of next) {
        const id = String(conflict.id);
        results.set(id, { id, key: conflict.key, outcome: await work(conflict) });
      }
    }
  };
  await Promise.all(Array.from({ length: keysAtOnce }, worker));
  const order = ids ?? wanted.map(({ id }) => String(id));
  return order.map((id) => results.get(id) ?? { id, key: '', outcome: unknownConflict });
}

const unknownConflict: FleetOutcome = {
  kind: 'refused',
  status: 404,
  message: 'this gateway has no such conflict',
};

function named(view: ConflictContext['view'], ids: readonly string[]): readonly SetAside[] {
  const numbers = [...new Set(ids)].filter((id) => /^\d{1,15}$/.test(id)).map(Number);
  return numbers
    .toSorted((a, b) => a - b)
    .map((id) => conflictById(view, id))
    .filter((conflict) => conflict !== undefined);
}

function proposed({ propose }: ConflictContext, command: Command): Promise<CommandOutcome> {
  return new Promise((resolve) => {
    propose(command, resolve);
  });
}

function outcomeOf(outcome: CommandOutcome): FleetOutcome {
  switch (outcome.kind) {
    case 'refused':
      return outcome;
    case 'not-owned':
      return { kind: 'refused', status: 500, message: notOwnedText(outcome) };
    case 'conflict':
      return outcome.found ? { kind: 'done' } : unknownConflict;
    default:
      return { kind: 'done' };
  }
}
