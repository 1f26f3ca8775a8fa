import type { ReplicatedRecord } from '../crdt/log-entry.ts';
import { Kind } from './kinds.ts';
import { refused, type Refusal } from './refusal.ts';
import { sessionIdLength } from './sessions/id.ts';
import type { Row } from './store.ts';
import { recordProblem } from './validate-record.ts';
import {
  commandBytesMax,
  commandRecordsMax,
  hasTooLongName,
  tooLongText,
  tooMuchText,
} from './write-limits.ts';

/** The most that the names and the value of a record take on the wire. A UTF-16 unit has up to three bytes in UTF-8. */
export function wireBytes({ key, ix, value }: Pick<ReplicatedRecord, 'key' | 'ix' | 'value'>): number {
  return 3 * (key.length + (ix?.length ?? 0)) + (value?.length ?? 0);
}

export class OverLimit extends Error {
  override readonly name = 'OverLimit';
  readonly refusal: Refusal;

  constructor(message: string, status: 400 | 413) {
    super(message);
    this.refusal = refused(message, status);
  }
}

/** Checks the replicated writes of one command against the limits of write-limits.ts. */
export class WriteBudget {
  readonly #isOneMessage: boolean;
  #bytes = 0;
  #records = 0;

  /**
   * `isOneMessage`: all writes travel together, as a group's do. Otherwise they fill as many log entries as they need, and only
   * registers that grow count. So the limits never keep a gateway from deleting.
   */
  constructor(isOneMessage: boolean) {
    this.#isOneMessage = isOneMessage;
  }

  /** `existing`: the present row. A row that was stored with a longer name can still be changed and deleted. @throws OverLimit */
  take(row: Row, existing: Row | undefined): void {
    const hasNewName =
      existing === undefined || (row.ix !== null && row.ix !== existing.ix && row.kind !== Kind.kv);
    if (hasNewName && hasTooLongName({ key: chosenName(row), ix: row.ix }))
      throw new OverLimit(tooLongText(row.key), 413);
    if (this.#isOneMessage || (row.value?.length ?? 0) > (existing?.value?.length ?? 0)) {
      this.#bytes += wireBytes(row);
      this.#records += 1;
    }
    if (this.#bytes > commandBytesMax || this.#records > commandRecordsMax)
      throw new OverLimit(tooMuchText, 413);
    // The encoding of a key is always valid, and reading it again would copy its value.
    const problem = row.kind === Kind.kv ? undefined : recordProblem(row);
    if (problem !== undefined)
      throw new OverLimit(`other gateways could not read this entry, so it was not stored: ${problem}`, 400);
  }
}

/** The part of a register's key that a client has chosen. */
function chosenName(row: Row): string {
  // A lock-delay is named after a key that exists, and must start whenever its session ends.
  if (row.kind === Kind.groupLockDelay) return '';
  return row.kind === Kind.groupLockIntent ? row.key.slice(sessionIdLength) : row.key;
}
