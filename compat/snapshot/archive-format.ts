import { err, ok, type Result } from '../../src/kernel/result.ts';
import { GoFields, parseJson } from '../wire/go-json.ts';

// The format of /v1/snapshot: a gzipped tar archive of three files, as Consul's, so that Consul's tools can check
// it.

export const metaName = 'meta.json';
export const stateName = 'state.bin';
export const sumsName = 'SHA256SUMS';

/**
 * `Version` in meta.json. Consul's tools accept any version, but Consul restores only 0 and 1. So it refuses this
 * archive and keeps its state. With an accepted version it would start the restore and then find that state.bin is
 * not its own, which stops the server (observed with 1.8.7), at every start again if it has no older snapshot.
 */
export const archiveVersion = 2;

/** Largest accepted size of meta.json and SHA256SUMS. Real ones have a few hundred bytes. */
export const smallFileBytesMax = 1024 * 1024;

/** The content of meta.json: Raft's fields, which Consul's tools read, and Grapevine's own. */
export interface SnapshotMeta {
  /** `<term>-<index>-<ms since the epoch>`, as Consul names snapshots. */
  readonly id: string;
  /** `archiveVersion`, or that of an archive of Consul. */
  readonly version: number;
  /** Highest index that the gateway had shown. */
  readonly index: number;
  readonly term: number;
  /** Bytes of state.bin. */
  readonly size: number;
  /** Undefined in archives of Consul. */
  readonly grapevine: GrapevineMeta | undefined;
}

export interface GrapevineMeta {
  /** Version of the program that made the archive. */
  readonly version: string;
  /** Version of the database's tables. */
  readonly schemaVersion: number;
  readonly datacenter: string;
  readonly node: string;
  readonly nodeId: string;
  /** What the archive lacks, or may lack, as sentences. Archives of releases before 0.5 have none. */
  readonly notes: readonly string[];
  /** The `ruleName` of each rule of a migration whose initial copy was known to be complete. It matters in the phase `mirror`. */
  readonly mirrored: readonly string[];
}

/** `peers`: Raft's list of addresses in MessagePack, base64. */
export function renderMeta(
  meta: Omit<SnapshotMeta, 'version'> & { readonly grapevine: GrapevineMeta },
  address: string,
  peers: string,
): string {
  const { grapevine } = meta;
  return `${JSON.stringify({
    Version: archiveVersion,
    ID: meta.id,
    Index: meta.index,
    Term: meta.term,
    Peers: peers,
    Configuration: { Servers: [{ Suffrage: 0, ID: grapevine.nodeId, Address: address }] },
    ConfigurationIndex: 1,
    Size: meta.size,
    Grapevine: {
      Version: grapevine.version,
      SchemaVersion: grapevine.schemaVersion,
      Datacenter: grapevine.datacenter,
      Node: grapevine.node,
      NodeID: grapevine.nodeId,
      Notes: grapevine.notes,
      Mirrored: grapevine.mirrored,
    },
  })}\n`;
}

export function parseMeta(text: string): Result<SnapshotMeta, string> {
  const parsed = parseJson(text);
  if (!parsed.ok) return err(`failed to decode snapshot metadata: ${parsed.error}`);
  const fields = new GoFields(parsed.value, 'SnapshotMeta');
  const own = fields.object('Grapevine', 'Grapevine');
  const meta: SnapshotMeta = {
    id: fields.string('ID'),
    version: fields.int('Version'),
    index: fields.int('Index'),
    term: fields.int('Term'),
    size: fields.int('Size'),
    grapevine:
      own === undefined
        ? undefined
        : {
            version: own.string('Version'),
            schemaVersion: own.int('SchemaVersion'),
            datacenter: own.string('Datacenter'),
            node: own.string('Node'),
            nodeId: own.string('NodeID'),
            notes: own.strings('Notes'),
            mirrored: own.strings('Mirrored'),
          },
  };
  const problem = fields.problem ?? own?.problem;
  return problem === undefined ? ok(meta) : err(`failed to decode snapshot metadata: ${problem}`);
}

/** Parses SHA256SUMS: digests by file name. */
export function parseSums(text: string): ReadonlyMap<string, string> {
  const sums = new Map<string, string>();
  for (const line of text.split('\n')) {
    const match = /^([0-9a-f]{64}) {2}(\S+)$/.exec(line.trimEnd());
    if (match !== null) sums.set(match[2] as string, match[1] as string);
  }
  return sums;
}

export function renderSums(sums: Iterable<readonly [name: string, digest: string]>): string {
  return [...sums].map(([name, digest]) => `${digest}  ${name}\n`).join('');
}
