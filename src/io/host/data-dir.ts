import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { OriginId } from '../../crdt/log-entry.ts';
import { isOriginId } from '../../crdt/log-entry.ts';
import type { Store } from '../../state/store.ts';
import { replaceFile } from './replace-file.ts';
import { UnusableDatabaseError } from '../store/sqlite/errors.ts';

/** Name of the database file in the data directory. */
export const databaseFile = 'grapevine.db';

/** That of a light agent. */
export const agentDatabaseFile = 'agent.db';

const uuid = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/i;

/**
 * Creates the data directory if it is missing. Only its owner may read it, since it holds secrets.
 * @throws UnusableDatabaseError when it cannot be created
 */
export function ensureDataDir(dataDir: string): void {
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  } catch (error) {
    throw new UnusableDatabaseError(
      `cannot make data_dir: ${(error as Error).message}: choose a place that may be written`,
    );
  }
}

/**
 * This gateway's node id: the configured one, else the one in the data directory's `node-id` file (Consul's file and
 * format), else the one in the database, else a new one. It is then stored in both places: the gateway owns its zones
 * under this id, so losing the file must not lose them.
 */
export function loadNodeId(
  store: Store,
  dataDir: string | undefined,
  configured: string | undefined,
): string {
  const id = nodeIdOf(dataDir, configured, store.getMeta('node-id'));
  if (id !== store.getMeta('node-id')) store.transact(() => store.setMeta('node-id', id));
  return id;
}

function nodeIdOf(
  dataDir: string | undefined,
  configured: string | undefined,
  remembered: string | undefined,
): string {
  if (dataDir === undefined) return configured ?? randomUUID();
  const file = join(dataDir, 'node-id');
  if (configured === undefined && existsSync(file)) {
    const existing = readFileSync(file, 'utf8').trim().toLowerCase();
    if (uuid.test(existing)) return existing;
    throw new UnusableDatabaseError(
      `${file} does not hold a UUID: put the node's id back, or remove the file to take the id that the database remembers`,
    );
  }
  const id = configured ?? remembered ?? randomUUID();
  // On disk before the database names it: under another id the gateway would not own what it wrote.
  if (id !== readIfExists(file)) replaceFile(file, id);
  return id;
}

function readIfExists(file: string): string | undefined {
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined;
}

/** The id of this database's own log, created with the database. */
export function loadOrigin(store: Store): OriginId {
  const existing = store.getMeta('origin');
  if (existing !== undefined && isOriginId(existing)) return existing;
  const minted = randomBytes(16).toString('hex') as OriginId;
  store.transact(() => store.setMeta('origin', minted));
  return minted;
}

/**
 * Records the datacenter in a new database. A database holds the state of one datacenter only.
 * @throws UnusableDatabaseError when it holds the state of another one
 */
export function checkDatacenter(store: Store, datacenter: string): void {
  const existing = store.getMeta('datacenter');
  if (existing === undefined) {
    store.transact(() => store.setMeta('datacenter', datacenter));
    return;
  }
  if (existing === datacenter) return;
  throw new UnusableDatabaseError(
    `the data directory holds datacenter ${JSON.stringify(existing)}, the configuration says ${JSON.stringify(datacenter)}: ` +
      'set datacenter back, or choose another data_dir',
  );
}

/**
 * Detects that the database file was removed or replaced while it is open: SQLite would go on writing to a file that
 * nobody can open again. The function that is returned has to be called regularly: it returns what is wrong, or
 * undefined.
 */
export function databaseWatch(file: string): () => string | undefined {
  const opened = statSync(file).ino;
  return () => {
    let now: number | undefined;
    try {
      now = statSync(file).ino;
    } catch {
      now = undefined;
    }
    if (now === opened) return undefined;
    return (
      `${file} was ${now === undefined ? 'removed' : 'replaced'} while this gateway had it open: stopping, because what is ` +
      'written now would be lost. Put the file back, or start with an empty data_dir and without "bootstrap", which fetches the data ' +
      'from the other gateways (see docs/replace-a-server.md). Only if none has it, restore the last archive'
    );
  };
}
