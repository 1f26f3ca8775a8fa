import { writeSync, writevSync } from 'node:fs';
import type { Socket } from 'node:net';

// Short cuts past the streams of a socket, which cost more than a short request itself. Both use parts of Node that it does not
// document, and both leave the socket to its streams where these parts are missing.

interface Handle {
  /** Negative on Windows. */
  readonly fd?: number;
  useUserBuffer?(buffer: Uint8Array): void;
}

function handleOf(socket: Socket): Handle | undefined {
  // oxlint-disable-next-line eslint/no-underscore-dangle -- its name in Node
  return (socket as { readonly _handle?: Handle | null })._handle ?? undefined;
}

/** Hands the chunks to the system. What it does not take at once goes through the socket's stream. */
export function writeDirectly(socket: Socket, chunks: readonly Uint8Array[]): void {
  if (!socket.writable) return;
  let taken = socket.writableLength === 0 ? tryWrite(handleOf(socket)?.fd ?? -1, chunks) : 0;
  for (const chunk of chunks) {
    if (taken < chunk.length) socket.write(chunk.subarray(Math.max(taken, 0)));
    taken -= chunk.length;
  }
}

/** Answers how many bytes the system took. */
function tryWrite(fd: number, chunks: readonly Uint8Array[]): number {
  if (fd < 0) return 0;
  try {
    return chunks.length === 1 ? writeSync(fd, chunks[0] as Uint8Array) : writevSync(fd, chunks);
  } catch {
    // The socket is full or broken. Its stream finds that out, too, and knows what to do.
    return 0;
  }
}

const shared = Buffer.allocUnsafeSlow(64 * 1024);

/** Where a socket keeps `onread.buffer` and `onread.callback`. */
let onreadKeys: readonly (symbol | undefined)[] | undefined;

/**
 * Sets the option `onread`, which Node has only for sockets that connect. Without it Node allocates 64 KiB for each read. From
 * now on `take` gets all chunks in place of the stream, and answers whether to read on. Answers whether that could be set.
 */
export function readDirectly(socket: Socket, take: (chunk: Buffer) => boolean): boolean {
  onreadKeys ??= ['kBuffer', 'kBufferCb'].map((name) =>
    Object.getOwnPropertySymbols(socket).find(({ description }) => description === name),
  );
  const [buffer, callback] = onreadKeys;
  const handle = handleOf(socket);
  if (buffer === undefined || callback === undefined || handle?.useUserBuffer === undefined) return false;
  Reflect.set(socket, buffer, shared);
  Reflect.set(socket, callback, (bytes: number) => {
    const chunk = Buffer.allocUnsafe(bytes);
    shared.copy(chunk, 0, 0, bytes);
    return take(chunk);
  });
  handle.useUserBuffer(shared);
  return true;
}
