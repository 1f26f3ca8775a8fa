import { UnusableDatabaseError } from '../../src/io/store/sqlite/errors.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { Kind } from '../../src/state/kinds.ts';

/** The agent derives all other rows from these and from its configuration. */
const registered: Partial<Record<Kind, string>> = {
  [Kind.agentService]: 'service',
  [Kind.agentCheck]: 'check',
  [Kind.registrationToken]: 'token_of',
};

/** Opens a light agent's database, and drops its damaged rows: no peer has a copy. @throws StartupError if all is unreadable */
export function openHostFile(file: string, log: Logger): SqliteStore {
  try {
    // Few pages between checkpoints keep the data directory below 1 MiB.
    return repaired(new SqliteStore({ file, checkpointPages: 32 }), log);
  } catch (error) {
    const text =
      error instanceof UnusableDatabaseError ? error.message : String((error as { code?: unknown }).code);
    // A gateway's remedy moves the whole data_dir aside, which on a swapped host is Consul's too.
    const remedy = `${file} and ${file}-wal, and start the agent again. Services and checks that were registered by API must then be registered again`;
    const refusal = (message: string): StartupError => new StartupError(message, { cause: error });
    if (text.includes('was written by a newer Grapevine'))
      throw refusal(
        `${file} was written by a newer Grapevine. Start that version again. Or delete ${remedy}`,
      );
    if (/is damaged|SQLITE_(CORRUPT|NOTADB)/.test(text))
      throw refusal(`${file} is damaged, and cannot be repaired. Delete ${remedy}`);
    throw error;
  }
}

function repaired(store: SqliteStore, log: Logger): SqliteStore {
  try {
    const damaged = store.damagedRows();
    if (damaged.length > 0) store.transact(() => store.removeDamagedRows());
    for (const { kind, key } of damaged) {
      const what = registered[kind];
      if (what === undefined)
        log.warn({ row: key }, 'A damaged row was dropped, and is derived again: check the disk');
      else
        log.error(
          { [what]: key },
          'A damaged registration was dropped: register it again, and check the disk',
        );
    }
    return store;
  } catch (error) {
    store.close();
    throw error;
  }
}
