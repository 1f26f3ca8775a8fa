import { must } from '../../kernel/assert.ts';
import { decode, encode } from '../../kernel/codec.ts';
import { atOnce } from '../../kernel/steps.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import type { AuthoredCommand, CommandOutcome } from '../../state/command.ts';
import { putGroup, readGroups, type UnfinishedKeys } from '../../state/groups.ts';
import { Kind } from '../../state/kinds.ts';
import { applyTxn, treeOf, type Txn, type TxnOp, type TxnOutcome } from '../../state/kv/txn.ts';
import { restoreLocal, restoreReplicated, type Restore } from '../../state/restore/restore.ts';
import { rowsInPages } from '../../state/scan-rows.ts';
import type { ReadView } from '../../state/store.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import { deletedTrees, haveManyKeys, keysOfRestore, namedKeys } from '../replica/large-commands.ts';
import type { Author } from '../../crdt/log-entry.ts';

/**
 * A large command of a group, which is carried out in one part per batch. In a single batch it would stop the heartbeats for
 * longer than the standbys wait. Other writes, and reads of the keys that it changes, wait until the last part is chosen.
 * Renewals do not wait.
 */
export interface Job {
  /** Writes the next part. Returns whether it was the last one. */
  next(scope: WriteScope): boolean;
  /** Whether it may change keys that begin with this prefix. */
  changes(prefix: string): boolean;
  /** The keys that readers must not see before its end. */
  readonly hidden: Partial<UnfinishedKeys>;
  /** The outcome of the command. It is final after the first part, except for a restore. */
  readonly outcome: CommandOutcome;
  /** What a later leader needs to resume the job after the latest part (`resumeJob`). Null if no other server can resume it. */
  readonly memo: Uint8Array | null;
  /** Writes the leader's local registers, which a draft would lose, once the last part is chosen. */
  finishLocally?(scope: WriteScope): void;
}

/** A part ends after this many full log entries, of 128 registers or `entryBytesMax`, or after this many rows were looked at. */
const entriesPerPart = 4;
const rowsPerPart = 2000;
const entryBytesMax = 256 * 1024;

/** Undefined for a command that fits into a batch, and for one that the group must refuse. */
export function jobOf(
  view: ReadView,
  command: AuthoredCommand,
  ballot: number,
  isAllowed: () => boolean,
): Job | undefined {
  if (command.kind === 'restore') return isAllowed() ? restoreJob(command, ballot) : undefined;
  const prefixes = deletedTrees(command);
  if (prefixes.length === 0 || !isAllowed() || !haveManyKeys(view, prefixes)) return undefined;
  if (command.kind !== 'txn') return new TreeDeletion({ prefixes, from: '', kept: [] }, command.author);
  return txnJob(command, prefixes);
}

/** Resumes a job of an earlier leader. No client waits for its outcome. */
export function resumeJob(memo: Uint8Array): Job {
  return new TreeDeletion(decode(memo) as Trees);
}

/** Returns a function that says, after each row, whether the part is complete. */
function partOf(scope: WriteScope): () => boolean {
  const endSeq = scope.nextSeq + entriesPerPart;
  let rows = 0;
  scope.entryBytesMax = entryBytesMax;
  return () => ++rows >= rowsPerPart || scope.nextSeq >= endSeq;
}

/** What is left to delete. */
interface Trees {
  readonly prefixes: readonly string[];
  /** Where to go on below the first prefix; empty: at its beginning. */
  readonly from: string;
  /** Keys that stay as they are. */
  readonly kept: readonly string[];
}

class TreeDeletion implements Job {
  readonly outcome = { kind: 'kv', applied: true } as const;
  readonly #whole: Trees;
  readonly #author: Author | undefined;
  #left: Trees;

  constructor(trees: Trees, author?: Author) {
    this.#author = author;
    this.#whole = this.#left = trees;
  }

  changes(prefix: string): boolean {
    const { prefixes, kept } = this.#whole;
    return (
      prefixes.some((tree) => tree.startsWith(prefix) || prefix.startsWith(tree)) ||
      kept.some((key) => key.startsWith(prefix))
    );
  }

  get hidden(): Job['hidden'] {
    return { prefixes: this.#whole.prefixes, keys: this.#whole.kept };
  }

  get memo(): Uint8Array {
    return encode(this.#left);
  }

  next(scope: WriteScope): boolean {
    scope.author = this.#author;
    const isComplete = partOf(scope);
    const kept = new Set(this.#left.kept);
    for (const prefix of this.#left.prefixes) {
      for (const row of rowsInPages(scope.view, Kind.kv, this.#left.from || prefix, prefixEnd(prefix))) {
        // A zone may have been taken over since the job began.
        if (!kept.has(row.key) && scope.mayWrite(Kind.kv, row.key)) scope.deleteStored(row);
        if (!isComplete()) continue;
        this.#left = { ...this.#left, from: `${row.key}\0` };
        return false;
      }
      this.#left = { ...this.#left, prefixes: this.#left.prefixes.slice(1), from: '' };
    }
    return true;
  }
}

/**
 * The first part is the transaction itself, in which `delete-tree` deletes only the keys that other operations name. That
 * decides whether it succeeds, and with which results. The rest of the trees follows.
 */
function txnJob(txn: AuthoredCommand<Txn>, prefixes: readonly string[]): Job {
  const kept = namedKeys(txn);
  const rest = new TreeDeletion({ prefixes, from: '', kept }, txn.author);
  let outcome: TxnOutcome | undefined;
  return {
    get outcome() {
      return must(outcome);
    },
    get memo() {
      return rest.memo;
    },
    hidden: rest.hidden,
    changes: (prefix) => rest.changes(prefix),
    next: (scope) => {
      if (outcome !== undefined) return rest.next(scope);
      scope.author = txn.author;
      outcome = readOfDeletedTree(txn) ?? applyToNamedKeys(scope, txn, kept);
      return outcome.kind !== 'txn' || outcome.errors.length > 0;
    },
  };
}

function applyToNamedKeys(scope: WriteScope, { ops }: Txn, named: readonly string[]): TxnOutcome {
  const replaced = ops.flatMap((op, opIndex): { op: TxnOp; opIndex: number }[] =>
    op.kind === 'kv' && op.verb === 'delete-tree'
      ? named
          .filter((key) => key !== '' && key.startsWith(op.key))
          .map((key) => ({ op: { ...op, verb: 'delete', key }, opIndex }))
      : [{ op, opIndex }],
  );
  const outcome = atOnce(applyTxn(scope, { kind: 'txn', ops: replaced.map(({ op }) => op) }));
  if (outcome.kind !== 'txn') return outcome;
  const errors = outcome.errors.map((error) => ({
    ...error,
    opIndex: replaced[error.opIndex]?.opIndex ?? 0,
  }));
  return { ...outcome, errors };
}

/** Refuses a transaction that reads below a tree that it deletes. The read would find keys that only a later part deletes. */
function readOfDeletedTree({ ops }: Txn): TxnOutcome | undefined {
  const opIndex = ops.findIndex((op, i) => {
    const read = treeOf(op);
    const deleted = deletedTrees({ kind: 'txn', ops: ops.slice(0, i) });
    return read !== undefined && deleted.some((prefix) => prefix.startsWith(read) || read.startsWith(prefix));
  });
  const what =
    'get-tree cannot follow the deletion of a large tree in a zone of a group: read the tree in a request of its own';
  return opIndex < 0 ? undefined : { kind: 'txn', results: [], errors: [{ opIndex, what }] };
}

/** Only this server has the snapshot, so after a failover the restore must be repeated. */
function restoreJob(command: Restore, ballot: number): Job {
  let current: WriteScope;
  const steps = restoreReplicated(() => current, command);
  let outcome: CommandOutcome = { kind: 'restored', written: 0, deleted: 0, unchanged: 0, spared: [] };
  return {
    get outcome() {
      return outcome;
    },
    memo: null,
    hidden: keysOfRestore(command),
    changes: () => true,
    finishLocally: (scope) => outcome.kind === 'restored' && restoreLocal(scope, command),
    next: (scope) => {
      current = scope;
      const isComplete = partOf(scope);
      let step = steps.next();
      while (step.done !== true && !isComplete()) step = steps.next();
      if (step.done === true) outcome = step.value;
      markRestore(scope, step.done === true ? undefined : ballot);
      return step.done === true;
    },
  };
}

/** See `GroupValue.restoreBallot`. */
function markRestore(scope: WriteScope, ballot: number | undefined): void {
  const { restoreBallot, ...group } = must(readGroups(scope.view).get(scope.groupId ?? ''));
  if (restoreBallot !== ballot)
    putGroup(scope, ballot === undefined ? group : { ...group, restoreBallot: ballot });
}
