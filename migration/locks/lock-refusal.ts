import type { Command, CommandOutcome } from '../../src/state/command.ts';

/** A lock that a command takes. `opIndex` is its position in a transaction. */
export interface WantedLock {
  readonly key: string;
  readonly session: string;
  readonly opIndex: number;
}

export function wantedLocks(command: Command): readonly WantedLock[] {
  if (command.kind === 'kv-put') {
    const { key, mode } = command;
    return mode.kind === 'acquire' ? [{ key, session: mode.session, opIndex: 0 }] : [];
  }
  if (command.kind !== 'txn') return [];
  return command.ops.flatMap((op, opIndex) =>
    op.kind === 'kv' && op.verb === 'lock' ? [{ key: op.key, session: op.session, opIndex }] : [],
  );
}

/** What Consul responds to a command if these of its locks are in their lock-delay. Undefined: there are none. */
export function delayRefusal(command: Command, delayed: readonly WantedLock[]): CommandOutcome | undefined {
  if (delayed.length === 0) return undefined;
  if (command.kind !== 'txn') return { kind: 'kv', applied: false };
  const errors = delayed.map(({ key, opIndex }) => ({
    opIndex,
    what: `failed to lock key ${JSON.stringify(key)} due to lock delay`,
  }));
  return { kind: 'txn', results: [], errors };
}
