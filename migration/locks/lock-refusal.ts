import type { Command, CommandOutcome } from '../../src/state/command.ts';

/** A lock that a command takes. `opIndex` is its position in a transaction. */
export interface WantedLock {
  readonly key: string;
  readonly session: string;
  readonly opIndex: number;
  /** An earlier operation of the transaction releases or deletes something, which may free this lock. */
  readonly mayBeFreed: boolean;
}

export function wantedLocks(command: Command): readonly WantedLock[] {
  if (command.kind === 'kv-put') {
    const { key, mode } = command;
    return mode.kind === 'acquire' ? [{ key, session: mode.session, opIndex: 0, mayBeFreed: false }] : [];
  }
  if (command.kind !== 'txn') return [];
  let mayBeFreed = false;
  return command.ops.flatMap((op, opIndex) => {
    mayBeFreed ||= op.verb === 'unlock' || op.verb.startsWith('delete');
    return op.kind === 'kv' && op.verb === 'lock'
      ? [{ key: op.key, session: op.session, opIndex, mayBeFreed }]
      : [];
  });
}

/** What Consul responds to a command if these of its locks are in their lock-delay. Undefined: there are none. */
export function delayRefusal(command: Command, delayed: readonly WantedLock[]): CommandOutcome | undefined {
  return refusal(command, delayed, ' due to lock delay');
}

/** The same for locks that another session holds. */
export function heldRefusal(command: Command, held: readonly WantedLock[]): CommandOutcome | undefined {
  return refusal(command, held, ', lock is already held');
}

function refusal(command: Command, locks: readonly WantedLock[], why: string): CommandOutcome | undefined {
  if (locks.length === 0) return undefined;
  if (command.kind !== 'txn') return { kind: 'kv', applied: false };
  const errors = locks.map(({ key, opIndex }) => ({
    opIndex,
    what: `failed to lock key ${JSON.stringify(key)}${why}`,
  }));
  return { kind: 'txn', results: [], errors };
}
