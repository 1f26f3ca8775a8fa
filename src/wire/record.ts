import type { ReplicatedRecord } from '../crdt/log-entry.ts';
import { bytes, nullable, struct, text, uint, type Schema } from './schema.ts';

/** Consul's largest value is 512 KiB by default, and can be configured to more. */
export const valueBytesMax = 64 * 1024 * 1024;
export const keyCharsMax = 64 * 1024;

export const record: Schema<ReplicatedRecord> = struct<ReplicatedRecord>({
  kind: uint(0xffff),
  key: text(keyCharsMax),
  term: uint(),
  timeline: uint(),
  stamp: uint(),
  value: nullable(bytes(valueBytesMax)),
  born: uint(),
  ix: nullable(text(keyCharsMax)),
});
