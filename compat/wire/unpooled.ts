/**
 * The same bytes in memory of their own, for keeping. A small buffer is a part of a slab of Node's pool, or of what was received
 * with it, and would keep all of that in memory. `flat` does the same for a text.
 */
export function unpooled(bytes: Uint8Array): Buffer {
  if (bytes.length < bytes.buffer.byteLength) return Buffer.from(new Uint8Array(bytes).buffer);
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer);
}
