import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import {
  agentDatabaseFile,
  checkDatacenter,
  databaseFile,
  databaseWatch,
  ensureDataDir,
  loadNodeId,
  loadOrigin,
} from '../../src/io/host/data-dir.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { loadMembers } from '../../src/io/store/persisted-members.ts';
import { noteLostRows } from '../../src/node/startup/damage.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { Replica } from '../../src/node/replica/replica.ts';
import { upgradeData } from './upgrade-data.ts';
import { Space } from '../../src/state/space.ts';
import { Journal } from '../../src/state/journal.ts';
import { ownPrefix } from '../../compat/incident/key-history.ts';

export interface State {
  readonly store: SqliteStore;
  readonly replica: Replica;
  readonly space: Space;
  readonly journal: Journal;
  readonly nodeId: string;
  /** See `databaseWatch`; undefined where the state is in memory. */
  readonly databaseProblem: (() => string | undefined) | undefined;
}

/** Opens the data directory. */
export function openState(config: AgentConfig): State {
  const dataDir = config.stateInMemory ? undefined : config.dataDir;
  if (dataDir !== undefined && existsSync(join(dataDir, agentDatabaseFile))) {
    throw new StartupError(
      `${join(dataDir, agentDatabaseFile)} holds the registrations of a light agent, which a gateway does not read: set ` +
        'grapevine.gateways again, or choose another data_dir',
    );
  }
  if (dataDir !== undefined) ensureDataDir(dataDir);
  const file = dataDir === undefined ? undefined : join(dataDir, databaseFile);
  // From before the database is opened, so that there is no moment in which a replacement goes unnoticed.
  const earlyWatch = file !== undefined && existsSync(file) ? databaseWatch(file) : undefined;
  const store = new SqliteStore({ file: file ?? ':memory:' });
  const databaseProblem = earlyWatch ?? (file === undefined ? undefined : databaseWatch(file));
  checkDatacenter(store, config.datacenter);
  const nodeId = loadNodeId(store, dataDir, config.nodeId);
  removeDamage(store, file ?? '');
  const origin = loadOrigin(store);
  upgradeData(store, origin, nodeId);
  store.countPrefixes(config.quotas.map(({ prefix }) => prefix));
  const space = new Space(config.nodeName, config.quotas, (prefix) => store.bytesBelow(prefix));
  const unrecorded = config.history && [ownPrefix, ...config.history.excluded];
  const journal = new Journal(unrecorded && ((key) => !unrecorded.some((prefix) => key.startsWith(prefix))));
  const replica = new Replica({
    store,
    origin,
    nodeId,
    nodeName: config.nodeName,
    space,
    journal,
  });
  return { store, replica, space, journal, nodeId, databaseProblem };
}

function hasPeers(store: SqliteStore): boolean {
  return loadMembers(store, false).members.some(({ state }) => state !== 'left');
}

/** Whether the next start would remove damaged rows, and has peers to fetch them from. It reads all rows. */
export function isRepairedByStart(store: SqliteStore): boolean {
  try {
    return hasPeers(store) && store.damagedRows().length > 0;
  } catch {
    // More than a row is damaged.
    return false;
  }
}

/** Removes rows that do not fit their checksums, if there are peers to fetch them from. */
function removeDamage(store: SqliteStore, file: string): void {
  const rows = store.damagedRows();
  if (rows.length === 0) return;
  const keys = rows.slice(0, 10).map(({ key }) => JSON.stringify(key));
  const found = `${file} is damaged: ${rows.length} of its rows do not fit their checksums (${keys.join(', ')})`;
  if (!hasPeers(store)) {
    store.close();
    throw new StartupError(
      `${found}, and this gateway has no peer to fetch them from: restore the last good archive with "grapevine snapshot restore" into an empty data_dir`,
    );
  }
  process.stderr.write(
    `==> ${found}. They are removed, and the gateway fetches them from a peer. Check the disk.\n`,
  );
  store.transact(() => {
    store.removeDamagedRows();
    noteLostRows(store, rows, randomBytes(16).toString('hex'));
  });
}

/** On the disk of the data, which has the space; for state in memory where temporary files go. */
export function snapshotDirectory(config: AgentConfig): string {
  return config.stateInMemory || config.dataDir === undefined
    ? join(tmpdir(), `grapevine-snapshots-${process.pid}`)
    : join(config.dataDir, 'snapshots');
}

/** Where long responses are kept while they are sent. */
export function listDirectory(config: AgentConfig): string {
  return config.stateInMemory || config.dataDir === undefined ? tmpdir() : join(config.dataDir, 'lists');
}

/** Why this gateway takes no writes, for those who start it; undefined where it does, or looks for others that do. */
export function ownershipWarning({
  alone,
  config,
  replica,
  nodeId,
}: Pick<State, 'replica' | 'nodeId'> & { readonly config: AgentConfig; readonly alone: boolean }):
  | string
  | undefined {
  const { startJoin, retryJoin } = config.join;
  if (startJoin.length > 0 || retryJoin.length > 0 || config.bootstrapExpect > 1) return undefined;
  const root = replica.zones.find((zone) => zone.prefix === '');
  if (root === undefined) {
    return 'this datacenter was not founded: writes are refused. Start the first gateway with -bootstrap (or -dev), or join one';
  }
  if (root.ownerId === nodeId || replica.groups.has(root.ownerId) || !alone) return undefined;
  return (
    `the root zone is owned by node ${root.ownerId}, and this node is ${nodeId}: writes are refused. ` +
    'If this is the gateway that founded the datacenter, set its node_id back'
  );
}
