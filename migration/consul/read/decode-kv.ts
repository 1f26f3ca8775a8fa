import { errorText } from '../../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { KvEntry } from './consul-reader.ts';

/** A key as Consul's JSON has it, with its value still in base64.  */
interface EncodedEntry extends Omit<KvEntry, 'value'> {
  readonly text: string;
}

/**
 * - `list`: the body of `/v1/kv/…`, an array of entries;
 * - `txn`: the body of `/v1/txn`, of a transaction that only read keys. `get-or-empty` returns index 0 for a missing key.
 */
export type KvBody = 'list' | 'txn';

/** Flags above 2^53 become strings before JSON.parse rounds them. No text inside a value matches: its quotes are escaped. */
const wideFlags = /"Flags":\s*(\d{16,})/g;

/** The error is one line that names the key and the field. */
function decodeEncodedEntries(body: string, of: KvBody): Result<EncodedEntry[], string> {
  let json: unknown;
  try {
    json = JSON.parse(body.replace(wideFlags, '"Flags":"$1"'));
  } catch (error) {
    return err(errorText(error));
  }
  const list = of === 'list' ? json : (json as { Results?: unknown } | null)?.Results;
  if (list === null || list === undefined) return ok([]);
  if (!Array.isArray(list)) return err('expected an array');
  const entries: EncodedEntry[] = [];
  for (const item of list as readonly unknown[]) {
    const entry = encodedEntry(of === 'list' ? item : (item as { KV?: unknown } | null)?.KV, of);
    if (!entry.ok) return entry;
    entries.push(entry.value);
  }
  return ok(entries);
}

export function decodeKvEntries(body: string, of: KvBody): Result<KvEntry[], string> {
  const encoded = decodeEncodedEntries(body, of);
  if (!encoded.ok) return encoded;
  const entries: KvEntry[] = [];
  for (const each of encoded.value) {
    const entry = decodeEntry(each);
    // Node skips what is not base64, which makes the value too short.
    if (each.text.length % 4 !== 0 || entry.value.length !== valueBytes(each.text)) {
      return err(`${JSON.stringify(each.key)}: Value is not base64`);
    }
    entries.push(entry);
  }
  return ok(entries);
}

function decodeEntry(entry: EncodedEntry): KvEntry {
  const { key, text, flags, session, lockIndex, createIndex, modifyIndex } = entry;
  return { key, value: Buffer.from(text, 'base64'), flags, session, lockIndex, createIndex, modifyIndex };
}

/** How many bytes a base64 text stands for. */
function valueBytes(text: string): number {
  if (text === '') return 0;
  const padding = text.endsWith('==') ? 2 : text.endsWith('=') ? 1 : 0;
  return (text.length / 4) * 3 - padding;
}

function encodedEntry(item: unknown, of: KvBody): Result<EncodedEntry, string> {
  if (typeof item !== 'object' || item === null) return err('an entry that is no object');
  const fields = item as Readonly<Record<string, unknown>>;
  const key = fields['Key'];
  if (typeof key !== 'string') return err('an entry without Key');
  const text = fields['Value'] ?? '';
  const flags = fields['Flags'] ?? 0;
  const lockIndex = fields['LockIndex'] ?? 0;
  const createIndex = fields['CreateIndex'] ?? 0;
  const { ModifyIndex: modifyIndex, Session: session } = fields;
  const wrong = (what: string): Result<never, string> => err(`${JSON.stringify(key)}: ${what}`);
  if (typeof text !== 'string') return wrong('Value is not base64');
  if (!isIndex(modifyIndex) || !isIndex(createIndex) || (of === 'list' && modifyIndex === 0)) {
    return wrong('CreateIndex or ModifyIndex is no index');
  }
  if (!isIndex(lockIndex)) return wrong('LockIndex is no index');
  if (!isIndex(flags) && !isWideFlags(flags)) return wrong('Flags is no uint64');
  return ok({
    key,
    text,
    lockIndex,
    createIndex,
    modifyIndex,
    flags: BigInt(flags),
    session: typeof session === 'string' ? session : '',
  });
}

/** An index beyond 2^53 could not be ordered as a number. No Consul gets there. */
function isIndex(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

function isWideFlags(value: unknown): value is string {
  return typeof value === 'string' && /^\d{16,20}$/.test(value) && BigInt(value) <= 0xffff_ffff_ffff_ffffn;
}
