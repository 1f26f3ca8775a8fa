import { decode, encode } from '../../../src/kernel/codec.ts';
import { prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { LocalCommand } from '../../../src/state/local-registers.ts';
import { rowsOf, scanKeys } from '../../../src/state/scan-rows.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { ContestReason } from '../rules/reverse-action.ts';

/** Bounds the size of a commit that forgets keys. */
const keysPerCommit = 128;

/** A key that a client wrote directly at Consul after the cutover. It is not replicated to Consul until an operator decides. */
export interface ContestedKey {
  readonly key: string;
  readonly why: ContestReason;
  /** Its index at Consul when that was found; 0: it was missing. */
  readonly index: number;
  /** Wall clock, milliseconds. */
  readonly atMs: number;
}

/** A transaction at Consul that may or may not have been done. */
export interface Batch {
  /** What the transaction writes to the progress key. */
  readonly id: string;
  readonly keys: readonly string[];
  /** The digest of what is written to each key. Data of releases before 0.5 has none. */
  readonly digests?: readonly string[] | undefined;
}

/** The state of Consul at the cutover, or when reverse replication last restarted. */
export interface Baseline {
  readonly term: number;
  readonly index: number;
  /** Another gateway has owned the zone since, so this gateway's records of single keys are outdated. */
  readonly over: boolean;
  /** Consul was restored or replaced. Keys that it lacks were not deleted by a client. */
  readonly behind: boolean;
  /** See `ballotOf`. In any other ballot, another server may have been the leader meanwhile. */
  readonly ballot: number;
}

/** What identified Consul when this gateway last wrote to it. */
export interface KnownSource {
  /** The index of the rule's term key. */
  readonly termKeyIndex: number;
  /** The cluster id that the fleet had agreed on. */
  readonly sourceId: string;
  /** Ids of its servers. */
  readonly servers: readonly string[];
}

type Put = LocalCommand['puts'][number];
type Delete = LocalCommand['deletes'][number];

export interface Mark {
  readonly key: string;
  readonly contested?: ContestedKey;
}

export interface Change {
  readonly puts: readonly Put[];
  readonly deletes: readonly Delete[];
  /** Set where a key becomes contested, or stops being so. */
  readonly mark?: Mark;
  /** Set where the change records that Consul lacks this key. */
  readonly absentKey?: string;
}

const kind = Kind.copiedBack;

/**
 * What reverse replication must know after a crash. It is kept in local registers, whose keys start with one letter for each kind
 * of record.
 */
export class ReverseStore {
  readonly #gateway: Pick<GatewayPort, 'view' | 'propose'>;
  readonly #share: (mark: Mark) => Promise<void>;

  /** `share` gets each mark before it is stored at this gateway. */
  constructor(gateway: Pick<GatewayPort, 'view' | 'propose'>, share: (mark: Mark) => Promise<void>) {
    this.#gateway = gateway;
    this.#share = share;
  }

  baseline(prefix: string): Baseline | undefined {
    const stored = this.#read<readonly [number, number, boolean, boolean?, number?]>(`b/${prefix}`);
    if (stored === undefined) return undefined;
    return {
      term: stored[0],
      index: stored[1],
      over: stored[2],
      behind: stored[3] ?? false,
      ballot: stored[4] ?? 0,
    };
  }

  source(prefix: string): KnownSource | undefined {
    const stored = this.#read<readonly [number, string, readonly string[]]>(`s/${prefix}`);
    return stored === undefined
      ? undefined
      : { termKeyIndex: stored[0], sourceId: stored[1], servers: stored[2] };
  }

  /** The index of this gateway's progress key at Consul, which each of its transactions writes. 0: none is known. */
  progress(prefix: string): number {
    return this.#read<number>(`p/${prefix}`) ?? 0;
  }

  /** The index at Consul that our last write of a key got; 0: it removed the key. A key that is gone on both sides has none. */
  written(key: string): number | undefined {
    return this.#read<number>(`k/${key}`);
  }

  batch(prefix: string): Batch | undefined {
    const stored = this.#read<readonly [string, readonly string[], (readonly string[])?]>(`t/${prefix}`);
    return stored === undefined ? undefined : { id: stored[0], keys: stored[1], digests: stored[2] };
  }

  isContested(key: string): boolean {
    return (this.#gateway.view.get(kind, `q/${key}`)?.value ?? null) !== null;
  }

  /** Whether a contested key was also marked at Consul. In data of releases before 0.5, a single owner has marked none. */
  wasMarked(key: string): boolean {
    return this.#read<readonly unknown[]>(`q/${key}`)?.[3] === true;
  }

  /** The contested keys below a prefix that come after `after`, in bytewise order. */
  *contested(prefix: string, after = ''): Iterable<ContestedKey> {
    const from = after === '' ? `q/${prefix}` : `q/${after}\0`;
    for (const row of this.#gateway.view.range(kind, from, prefixEnd(`q/${prefix}`))) {
      if (row.value === null) continue;
      const [why, index, atMs] = decode(row.value) as [ContestReason, number, number];
      yield { key: row.key.slice(2), why, index, atMs };
    }
  }

  contestedCount(prefix: string): number {
    let count = 0;
    const range = { kind, from: `q/${prefix}`, to: prefixEnd(`q/${prefix}`) };
    for (const { live } of rowsOf(scanKeys(this.#gateway.view, range))) {
      if (live) count += 1;
    }
    return count;
  }

  async write(...given: readonly Change[]): Promise<void> {
    for (const { mark } of given) if (mark !== undefined) await this.#share(mark);
    const changes = given.map(({ absentKey: key, ...change }): Change =>
      key === undefined || this.#gateway.view.get(Kind.kv, key)?.value
        ? change
        : { puts: [], deletes: [{ kind, key: `k/${key}` }] },
    );
    const puts = changes.flatMap((change) => change.puts);
    const deletes = changes.flatMap((change) => change.deletes);
    if (puts.length + deletes.length === 0) return;
    const outcome = await this.#gateway.propose({ kind: 'local', puts, deletes, catalog: [] });
    if (outcome.kind !== 'local') throw new Error('the state of reverse replication could not be stored');
  }

  /** Forgets everything about a prefix, and about the keys below it for which `isMeant` is true. Contested keys stay. */
  async forget(prefix: string, isMeant: (key: string) => boolean): Promise<void> {
    let from = `k/${prefix}`;
    for (;;) {
      const rows = [...this.#gateway.view.range(kind, from, prefixEnd(`k/${prefix}`), keysPerCommit)];
      const keys = rows
        .filter((row) => row.value !== null && isMeant(row.key.slice(2)))
        .map(({ key }) => key);
      await this.write({ puts: [], deletes: keys.map((key) => ({ kind, key })) });
      const last = rows.at(-1);
      if (rows.length < keysPerCommit || last === undefined) break;
      from = `${last.key}\0`;
    }
    const deletes = ['b', 't', 's', 'p'].map((sort) => ({ kind, key: `${sort}/${prefix}` }));
    await this.write({ puts: [], deletes });
  }

  // oxlint-disable-next-line no-unnecessary-type-parameters -- what was written is what is read
  #read<T>(key: string): T | undefined {
    const value = this.#gateway.view.get(kind, key)?.value;
    return value === null || value === undefined ? undefined : (decode(value) as T);
  }
}

export function keepBaseline(prefix: string, { term, index, over, behind, ballot }: Baseline): Change {
  return put(`b/${prefix}`, [term, index, over, behind, ballot]);
}

export function keepSource(prefix: string, { termKeyIndex, sourceId, servers }: KnownSource): Change {
  return put(`s/${prefix}`, [termKeyIndex, sourceId, servers]);
}

export function keepProgress(prefix: string, index: number): Change {
  return put(`p/${prefix}`, index);
}

export function keepWritten(key: string, index: number): Change {
  return { ...put(`k/${key}`, index), ...(index === 0 && { absentKey: key }) };
}

export function keepBatch(prefix: string, { id, keys, digests }: Batch): Change {
  return put(`t/${prefix}`, digests === undefined ? [id, keys] : [id, keys, digests]);
}

export function dropBatch(prefix: string): Change {
  return { puts: [], deletes: [{ kind, key: `t/${prefix}` }] };
}

export function keepContested(contested: ContestedKey): Change {
  const { key, why, index, atMs } = contested;
  return { ...put(`q/${key}`, [why, index, atMs, true]), mark: { key, contested } };
}

export function dropContested(key: string): Change {
  return { puts: [], deletes: [{ kind, key: `q/${key}` }], mark: { key } };
}

function put(key: string, value: unknown): Change {
  return { puts: [{ kind, key, value: encode(value) }], deletes: [] };
}
