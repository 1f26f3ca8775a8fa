import type { Attribution, Author, ReplicatedRecord } from '../crdt/log-entry.ts';
import { anyText, bytes, extended, nullable, struct, text, uint, type Schema } from './schema.ts';

/** Consul's largest value is 512 KiB by default, and can be configured to more. */
export const valueBytesMax = 64 * 1024 * 1024;

export const authorCharsMax = 128;

const authorText = text(authorCharsMax);
export const author = extended<Author>(
  { token: authorText, host: authorText, address: authorText },
  { description: authorText },
);

export const record: Schema<ReplicatedRecord> = extended<ReplicatedRecord>(
  {
    kind: uint(0xffff),
    key: anyText,
    term: uint(),
    timeline: uint(),
    stamp: uint(),
    value: nullable(bytes(valueBytesMax)),
    born: uint(),
    ix: nullable(anyText),
  },
  { attribution: struct<Attribution>({ author, replaces: uint() }) },
);
