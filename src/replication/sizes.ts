import type { ReplicatedRecord } from '../crdt/log-entry.ts';
import type { EntryBody } from './message-parts.ts';
import type { Channel } from '../wire/channel.ts';

// Estimates of encoded sizes, cheap and a little high. A wrong one does no harm: a message that does not fit a packet
// goes over the stream.

/** Bytes of messages in one packet of about 1,200 bytes. The rest is the envelope. */
export const packetBytes = 1100;

/** Larger batches go over the stream, since hundreds of packets at once would overrun the sockets' buffers. */
export const streamBytesMin = 24 * 1024;
export const streamChunkBytes = 48 * 1024;

/** This many records are merged in a few milliseconds. */
export const recordsPerStep = 128;

export const dotsHeaderBytes = 48;
export const headBytes = 36;
export const claimBytes = 24;
export const headsHeaderBytes = 57;

export function recordBytes(record: Pick<ReplicatedRecord, 'key' | 'ix' | 'value' | 'attribution'>): number {
  const author = record.attribution?.author;
  const authorBytes = author
    ? 20 +
      author.token.length +
      author.host.length +
      author.address.length +
      (author.description?.length ?? 0)
    : 0;
  return 30 + authorBytes + record.key.length + (record.ix?.length ?? 0) + (record.value?.length ?? 0);
}

export function bodyBytes(body: EntryBody): number {
  let bytes = 8;
  for (const record of body.records) bytes += recordBytes(record);
  return bytes;
}

/** The entries of one message, with its estimated size. */
export interface Chunk {
  readonly dots: readonly EntryBody[];
  readonly bytes: number;
  readonly channel: Channel;
}

/**
 * Cuts entries into messages, for packets or, where there are many, for the stream. An entry that is too large goes
 * alone.
 */
export function chunked(entries: readonly EntryBody[]): readonly Chunk[] {
  const sizes = entries.map(bodyBytes);
  const total = sizes.reduce((sum, size) => sum + size, 0);
  if (total + dotsHeaderBytes <= packetBytes)
    return [{ dots: entries, bytes: total + dotsHeaderBytes, channel: 'packet' }];
  const many = total > streamBytesMin;
  const bytesMax = many ? streamChunkBytes : packetBytes;
  const chunks: Chunk[] = [];
  let first = 0;
  let bytes = dotsHeaderBytes;
  let records = 0;
  for (let i = 0; i <= entries.length; i++) {
    const size = sizes[i];
    if (i > first && (size === undefined || bytes + size > bytesMax || records >= recordsPerStep)) {
      const channel = many || bytes > packetBytes ? 'stream' : 'packet';
      chunks.push({ dots: entries.slice(first, i), bytes, channel });
      first = i;
      bytes = dotsHeaderBytes;
      records = 0;
    }
    bytes += size ?? 0;
    records += entries[i]?.records.length ?? 0;
  }
  return chunks;
}
