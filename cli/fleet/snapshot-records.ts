import { readFile } from 'node:fs/promises';
import { Decoder } from '@msgpack/msgpack';
import { Kind } from '../../src/state/kinds.ts';
import { scanRows } from '../../src/state/scan-rows.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import type { ReadView } from '../../src/state/store.ts';
import { decodeKv, type KvValue } from '../../src/state/values.ts';

export type KeyValue = Omit<KvValue, 'lockIndex'>;

/** One record in the state of an archive. */
export interface StateRecord {
  /** By Consul's name for it. */
  readonly type: string;
  readonly bytes: number;
  /** The key, if the record has the type `KVS`. */
  readonly key: string | undefined;
  readonly entry?: () => KeyValue;
}

/** Raft's types of messages, by their numbers. */
export const consulTypes =
  `Register Deregister KVS Session ACL Tombstone CoordinateBatchUpdate PreparedQuery Txn Autopilot Area
  ACLBootstrap Intention ConnectCA ConnectCAProviderState ConnectCAConfig Index ACLToken ACLTokenDelete ACLPolicy
  ACLPolicyDelete ConnectCALeaf ConfigEntry ACLRole ACLRoleDelete ACLBindingRule ACLBindingRuleDelete ACLAuthMethod
  ACLAuthMethodDelete ChunkingState FederationState SystemMetadata ServiceVirtualIP FreeVirtualIP KindServiceName Peering
  PeeringDelete Unknown(37) PeeringTrustBundle PeeringTrustBundleDelete PeeringSecret RaftLogVerifierCheckpoint Resource
  UpdateManualVirtualIPRequestType`.split(/\s+/);

/**
 * Reads Consul's state.bin: a header in MessagePack, and then for each record a byte with its type and a value in MessagePack.
 * As in Consul, the header counts as part of the first record. The file is held in memory, so it can have up to 2 GiB.
 */
export async function* recordsOfConsul(file: string): AsyncIterable<StateRecord> {
  // Consul writes values as strings, although they need not be UTF-8.
  const decoder = new Decoder({ rawStrings: true, useBigInt64: true });
  try {
    const state = await readFile(file);
    for (let counted = 0, at = endOfValue(state, 0); at < state.length; counted = at) {
      const number = state.readUInt8(at);
      const type = consulTypes[number] ?? `Unknown(${number})`;
      const value = state.subarray(at + 1, endOfValue(state, at + 1));
      at += 1 + value.length;
      const kv = type === 'KVS' ? keyOfConsul(decoder.decode(value) as ConsulEntry) : { key: undefined };
      yield { type, bytes: at - counted, ...kv };
    }
  } catch (error) {
    throw new CommandFailure(`Error extracting snapshot data: ${(error as Error).message}`);
  }
}

type ConsulEntry = Partial<Record<'Key' | 'Value' | 'Session', Uint8Array | null>> & {
  readonly Flags?: number | bigint;
};

function keyOfConsul({ Key, Value, Session, Flags = 0 }: ConsulEntry): Pick<StateRecord, 'key' | 'entry'> {
  return {
    key: Buffer.from(Key ?? []).toString(),
    entry: () => ({
      value: Value ?? new Uint8Array(),
      flags: BigInt(Flags),
      session: Buffer.from(Session ?? []).toString(),
    }),
  };
}

/** Bytes after the tags 0xc0 to 0xdf of MessagePack: all of them, or those that hold a length. */
const bytesAfterTag = [
  0, 0, 0, 0, 1, 2, 4, 1, 2, 4, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, 1, 2, 4, 2, 4, 2, 4,
];

const cutOff = 'the last record is cut off';

/** Where the MessagePack value that begins at `start` ends. The decoder does not tell. */
function endOfValue(bytes: Buffer, start: number): number {
  let at = start;
  for (let values = 1; values > 0; values--) {
    const tag = bytes[at++];
    if (tag === undefined) throw new RangeError(cutOff);
    if (tag < 0x80 || tag >= 0xe0) continue;
    const width = bytesAfterTag[tag - 0xc0] ?? 0;
    if (at + width > bytes.length) throw new RangeError(cutOff);
    const length = (): number => bytes.readUIntBE(at, width);
    if (tag < 0x90) values += 2 * (tag - 0x80);
    else if (tag < 0xa0) values += tag - 0x90;
    else if (tag < 0xc0) at += tag - 0xa0;
    else if (tag >= 0xde) values += 2 * length();
    else if (tag >= 0xdc) values += length();
    else if (tag >= 0xd9 || (tag >= 0xc4 && tag <= 0xc6)) at += length();
    else if (tag >= 0xc7 && tag <= 0xc9) at += length() + 1;
    at += width;
  }
  if (at > bytes.length) throw new RangeError(cutOff);
  return at;
}

const gatewayTypes = [
  [Kind.kv, 'KVS'],
  [Kind.session, 'Session'],
  [Kind.node, 'Register'],
  [Kind.service, 'Register'],
  [Kind.check, 'Register'],
  [Kind.coordinate, 'CoordinateBatchUpdate'],
  [Kind.preparedQuery, 'PreparedQuery'],
  [Kind.acl, 'ACL'],
  [Kind.zone, 'Zone'],
  [Kind.migration, 'Migration'],
] as const;

/** Reads the replicated registers of a gateway's database. A record's size is that of its key and value. `check` runs first. */
export async function* recordsOfGateway(
  file: string,
  check?: (state: ReadView) => void,
): AsyncIterable<StateRecord> {
  const { SqliteStore } = await import('../../src/io/store/sqlite/store.ts');
  let store: InstanceType<typeof SqliteStore> | undefined;
  try {
    store = new SqliteStore({ file, isArchive: true });
    check?.(store);
    for (const [kind, type] of gatewayTypes) {
      for (const rows of scanRows(store, { kind, from: '', to: undefined })) {
        for (const { key, value } of rows) {
          const bytes = Buffer.byteLength(key) + (value?.length ?? 0);
          if (value === null) yield { type: 'Tombstone', bytes, key: undefined };
          else if (kind === Kind.kv) yield { type, bytes, key, entry: () => decodeKv(value) };
          else yield { type, bytes, key: undefined };
        }
      }
    }
  } catch (error) {
    if (error instanceof CommandFailure) throw error;
    throw new CommandFailure(`Error extracting snapshot data: ${(error as Error).message}`);
  } finally {
    store?.close();
  }
}
