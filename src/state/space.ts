// Keeps one client from filling the disks: an owner refuses a client's write that adds bytes beyond a quota, or within the
// reserve of its disk. Merges and copies are never refused, since replicas would diverge. So a group takes new data only while a
// majority of its servers has room: those keep running, and can still grant locks and delete keys.

import { prefixEnd } from '../kernel/utf8-order.ts';
import { catalogKey } from './catalog/key.ts';
import type { Command } from './command.ts';
import { Kind } from './kinds.ts';
import type { KvPut } from './kv/kv.ts';
import type { TxnOp } from './kv/txn.ts';
import { refused, type Refusal } from './refusal.ts';
import { rowsInPages } from './scan-rows.ts';
import type { ReadView } from './store.ts';
import { decodeKv, encodeValue } from './values.ts';
import { semaphoreFlags } from './kv/semaphore.ts';

export interface Quota {
  readonly prefix: string;
  readonly bytesMax: number;
}

/** What a row counts beside its key and value. */
export const rowBytes = 200;

/** A lock whose key and value are no longer than this passes both limits. */
const smallLockBytes = 4096;
/** By so much new locks may exceed a quota, or a job could avoid it by locking what it writes. */
const locksBeyondQuotaBytes = 16 * 1024 * 1024;

/** Clients get a refusal that begins so with 507. Between gateways it is a 413. */
export const noSpaceText = 'Insufficient storage: ';

/** A member has this tag while its disk is `low` or `full`. So every gateway can name the fullest ones. */
export const diskTag = 'disk';

export interface FellowDisk {
  readonly name: string;
  readonly state: 'room' | 'full' | 'down';
}

export class Space {
  readonly quotas: readonly Quota[];
  readonly usedBy: (prefix: string) => number;
  /** Free bytes above the reserve at the last sample, less what was admitted since. */
  roomBytes = Infinity;
  /** The other servers of an owner that is a group. */
  fellowsOf: (ownerId: string) => readonly FellowDisk[] = () => [];
  readonly #nodeName: string;

  constructor(nodeName: string, quotas: readonly Quota[], usedBy: (prefix: string) => number) {
    this.#nodeName = nodeName;
    this.quotas = quotas;
    this.usedBy = usedBy;
  }

  /** Returns why the command does not fit, or takes its bytes from the room. */
  admit(view: ReadView, command: Command, ownerId: string): Refusal | undefined {
    const growths = growthsOf(view, command);
    for (const { prefix, bytesMax } of this.quotas) {
      const below = growths.filter(({ key }) => key?.startsWith(prefix));
      const added = total(below);
      if (added <= 0) continue;
      const hasNewKey = below.some(({ isNew }) => isNew);
      const slack = addsData(below) ? 0 : hasNewKey ? locksBeyondQuotaBytes : Infinity;
      if (this.usedBy(prefix) + added > bytesMax + slack)
        return noSpace(
          `the keys below ${JSON.stringify(prefix)} would exceed their quota of ${bytesMax} bytes: delete some, or raise grapevine.quotas`,
        );
    }
    // A write goes to SQLite's log first, and then to the database.
    const needed = 2 * Math.max(0, total(growths));
    const full = addsData(growths) ? this.#tooFull(ownerId, needed) : [];
    if (full.length > 0)
      return noSpace(
        `the disk of ${full.join(' and of ')} is down to its reserve: delete keys, or free space on that disk`,
      );
    this.roomBytes -= needed;
    return undefined;
  }

  /** The owner's servers that lack room, unless a majority has it. */
  #tooFull(ownerId: string, neededBytes: number): readonly string[] {
    const own = { name: this.#nodeName, state: neededBytes > this.roomBytes ? 'full' : 'room' };
    const disks = [own, ...this.fellowsOf(ownerId)];
    if (2 * disks.filter(({ state }) => state === 'room').length > disks.length) return [];
    return disks.flatMap(({ name, state }) => (state === 'full' ? name : []));
  }
}

/** By how much one row grows. */
interface Growth {
  readonly bytes: number;
  /** These are set for a key. */
  readonly key?: string;
  readonly isNew?: boolean;
  readonly isSmallLock?: boolean;
}

function noSpace(why: string): Refusal {
  return refused(noSpaceText + why, 413);
}

function total(growths: readonly Growth[]): number {
  return growths.reduce((sum, { bytes }) => sum + bytes, 0);
}

function addsData(growths: readonly Growth[]): boolean {
  return total(growths.filter(({ isSmallLock }) => isSmallLock !== true)) > 0;
}

function growthsOf(view: ReadView, command: Command): readonly Growth[] {
  switch (command.kind) {
    case 'kv-put':
      return [ofPut(view, command, command.mode.kind === 'acquire' || command.mode.kind === 'release')];
    case 'txn': {
      const growths = command.ops.flatMap((op) => ofOp(view, op));
      // The last write of a key counts.
      return [...new Map(growths.map((each, i) => [each.key ?? i, each])).values()];
    }
    case 'catalog-register': {
      const { node, service, checks } = command;
      return [
        ...ofNewRow(view, Kind.node, catalogKey(node.node), node),
        ...(service ? ofNewRow(view, Kind.service, catalogKey(node.node, service.id), service) : []),
        ...checks.flatMap((check) => ofNewRow(view, Kind.check, catalogKey(node.node, check.checkId), check)),
      ];
    }
    case 'prepared-query-put':
      return ofNewRow(view, Kind.preparedQuery, command.query.id, command.query);
    case 'acl-token-put':
      // A login passes: the operator who is to delete the keys may need one.
      return command.isNew && command.token.authMethod === '' ? [{ bytes: rowBytes }] : [];
    default:
      return [];
  }
}

function ofOp(view: ReadView, op: TxnOp): readonly Growth[] {
  if (op.kind === 'kv') {
    const { key, verb } = op;
    const isSet = verb === 'set' || verb === 'cas';
    if (isSet || verb === 'lock' || verb === 'unlock') return [ofPut(view, op, !isSet)];
    if (!verb.startsWith('delete')) return [];
    const rows = rowsInPages(view, Kind.kv, key, verb === 'delete-tree' ? prefixEnd(key) : `${key}\0`);
    return Array.from(rows, (row) => ({ key: row.key, bytes: -sizeOf(row.key, row.value) }));
  }
  // `cas` passes: the closing pass of a cutover copies Consul's last changes with it, and runs only once.
  if (op.verb !== 'set' || op.kind === 'unknown') return [];
  if (op.kind === 'node') return ofNewRow(view, Kind.node, catalogKey(op.node.node), op.node);
  return op.kind === 'service'
    ? ofNewRow(view, Kind.service, catalogKey(op.service.node, op.service.id), op.service)
    : ofNewRow(view, Kind.check, catalogKey(op.check.node, op.check.checkId), op.check);
}

function ofPut(view: ReadView, put: Pick<KvPut, 'key' | 'value' | 'flags'>, isLock: boolean): Growth {
  const { key, value, flags } = put;
  const existing = sizeOf(key, view.get(Kind.kv, key)?.value);
  const bytes = key.length + value.length;
  const isSmallLock = (isLock || flags === semaphoreFlags) && bytes <= smallLockBytes;
  return { key, bytes: bytes + rowBytes - existing, isNew: existing === 0, isSmallLock };
}

function sizeOf(key: string, stored: Uint8Array | null | undefined): number {
  return stored ? key.length + decodeKv(stored).value.length + rowBytes : 0;
}

/** Changes of a row that exists pass, and with them the health of checks. */
function ofNewRow(
  view: ReadView,
  kind: Kind,
  key: string,
  value: Parameters<typeof encodeValue>[0],
): readonly Growth[] {
  return view.get(kind, key)?.value ? [] : [{ bytes: encodeValue(value).length + rowBytes }];
}
