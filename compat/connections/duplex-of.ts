import { Duplex, type Readable, type Writable } from 'node:stream';

/** One stream that reads from the first and writes to the second. Node documents this form, and its types lack it. */
export function duplexOf(readable: Readable, writable: Writable): Duplex {
  return Duplex.from({ readable, writable } as unknown as Duplex);
}
