import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable, Writable, type PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { extract } from 'tar-stream';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import {
  metaName,
  parseMeta,
  parseSums,
  smallFileBytesMax,
  stateName,
  sumsName,
  type SnapshotMeta,
} from './archive-format.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

export interface ReadArchive {
  readonly meta: SnapshotMeta;
  /** The unpacked state.bin, in the given directory. */
  readonly stateFile: string;
}

/** Thrown within this file for an invalid archive; callers get the message as a value. */
class ArchiveError extends Error {
  override readonly name = 'ArchiveError';
}

/**
 * Unpacks an archive into a directory, and checks that it is complete and its digests are right. Errors have
 * Consul's texts where Consul has one. Without a directory, the archive is only checked.
 */
export async function readArchive(
  archive: AsyncIterable<Uint8Array>,
  directory: string | undefined,
): Promise<Result<ReadArchive, string>> {
  const found: Found = { texts: new Map(), sums: new Map() };
  const stateFile = directory === undefined ? '' : join(directory, stateName);
  const gunzip = createGunzip();
  const tar = extract();
  const [piped, unpacked] = await Promise.allSettled([
    pipeline(Readable.from(archive, { objectMode: false }), gunzip, tar as unknown as PassThrough),
    unpack(tar, found, directory === undefined ? undefined : stateFile, directory),
  ]);
  const errors = [piped, unpacked].flatMap((each) =>
    each.status === 'rejected' ? [each.reason as unknown] : [],
  );
  // The side that fails ends the other one, whose error then tells nothing.
  if (errors.length > 0) return err(explain(errors.find((error) => !isEndedEarly(error))));
  return check(found, stateFile);
}

interface Found {
  readonly texts: Map<string, string>;
  readonly sums: Map<string, string>;
}

async function unpack(
  tar: ReturnType<typeof extract>,
  found: Found,
  stateFile: string | undefined,
  directory: string | undefined,
): Promise<void> {
  for await (const entry of tar) {
    const { name, size, type } = entry.header;
    const content = entry as AsyncIterable<Buffer>;
    const hash = createHash('sha256');
    if (found.sums.has(name)) throw new ArchiveError(`${name} is twice in the snapshot`);
    if (![metaName, stateName, sumsName].includes(name))
      throw new ArchiveError(`unexpected file ${JSON.stringify(name.slice(0, 200))} in snapshot`);
    if (type !== 'file') throw new ArchiveError(`${name} in the snapshot is not a regular file`);
    if (name === stateName) {
      if (directory !== undefined) await requireSpace(directory, size);
      await unpackState(content, stateFile, (chunk) => hash.update(chunk));
    } else {
      if (size > smallFileBytesMax) throw new ArchiveError(`${name} is too large`);
      const chunks = new Chunks();
      for await (const chunk of content) chunks.push(chunk);
      const bytes = Buffer.concat(chunks.take());
      hash.update(bytes);
      found.texts.set(name, bytes.toString('utf8'));
    }
    found.sums.set(name, hash.digest('hex'));
  }
}

async function unpackState(
  entry: AsyncIterable<Buffer>,
  file: string | undefined,
  onChunk: (chunk: Buffer) => void,
): Promise<void> {
  async function* hashed(): AsyncGenerator<Buffer, void, undefined> {
    for await (const chunk of entry) {
      onChunk(chunk);
      yield chunk;
    }
  }
  const sink = file === undefined ? nowhere() : createWriteStream(file, { mode: 0o600 });
  await pipeline(hashed(), sink);
}

function nowhere(): Writable {
  return new Writable({ write: (_chunk, _encoding, done) => done() });
}

/** Checks the free space first: a small archive may unpack to a very large file. */
async function requireSpace(directory: string, bytes: number): Promise<void> {
  const { bavail, bsize } = await statfs(directory);
  const free = bavail * bsize;
  if (bytes <= free * 0.9) return;
  throw new ArchiveError(`state.bin has ${bytes} bytes, and only ${free} are free in ${directory}`);
}

function check(found: Found, stateFile: string): Result<ReadArchive, string> {
  const sums = parseSums(found.texts.get(sumsName) ?? '');
  for (const name of [metaName, stateName, sumsName]) {
    if (!found.sums.has(name)) return err(`failed to read snapshot file: ${name} is missing`);
  }
  for (const name of [metaName, stateName]) {
    if (sums.get(name) !== found.sums.get(name)) {
      return err(`failed checking integrity of snapshot: hash check failed for "${name}"`);
    }
  }
  const meta = parseMeta(found.texts.get(metaName) ?? '');
  return meta.ok ? ok({ meta: meta.value, stateFile }) : meta;
}

function isEndedEarly(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'ERR_STREAM_PREMATURE_CLOSE' || code === 'STREAM_DESTROYED';
}

function explain(error: unknown): string {
  if (error === undefined) return 'failed to read snapshot file: its transfer broke off';
  if (error instanceof ArchiveError) return error.message;
  const { code, message } = error as NodeJS.ErrnoException;
  switch (code) {
    case 'Z_BUF_ERROR':
      return 'failed to decompress snapshot: unexpected EOF';
    case 'Z_DATA_ERROR':
      return message === 'incorrect header check'
        ? 'failed to decompress snapshot: gzip: invalid header'
        : `failed to decompress snapshot: ${message}`;
    case 'ENOSPC':
      return 'failed to read snapshot file: no space left on device';
    default:
      return `failed to read snapshot file: ${message}`;
  }
}
