import type { ScannedRow } from '../../src/state/store.ts';
import { decodeKv, plainValueStart } from '../../src/state/values.ts';
import { renderJsonString } from './go-json.ts';

/** Standard base64, without copying the bytes first. */
export function base64(bytes: Uint8Array, start = 0): string {
  const buffer = Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return buffer.toString('base64', start);
}

/**
 * Renders a key as Consul does. The text is built by hand because it is the most frequent body. An empty value is
 * `null`, and `Session` appears only while the key is locked. `withValue: false`: for the results of writes in a
 * transaction.
 *
 * CreateIndex is the stamp of the key's first write, or Consul's CreateIndex for a copy. So every gateway shows the same, and keys
 * keep their order of creation.
 */
export function renderKvEntry(row: ScannedRow, withValue = true): string {
  const bytes = row.value as Uint8Array;
  const start = plainValueStart(bytes);
  if (start > 0 && start < bytes.length && withValue) {
    return (
      `{"LockIndex":0,"Key":${renderJsonString(row.key)},"Flags":0,"Value":"${base64(bytes, start)}",` +
      `"CreateIndex":${row.born},"ModifyIndex":${row.modifyIndex}}`
    );
  }
  const kv = decodeKv(bytes);
  const value = withValue && kv.value.length > 0 ? `"${base64(kv.value)}"` : 'null';
  const session = kv.session === '' ? '' : `"Session":${renderJsonString(kv.session)},`;
  return (
    `{"LockIndex":${kv.lockIndex},"Key":${renderJsonString(row.key)},"Flags":${kv.flags},"Value":${value},` +
    `${session}"CreateIndex":${row.born},"ModifyIndex":${row.modifyIndex}}`
  );
}
