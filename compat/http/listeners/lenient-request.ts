import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { duplexOf } from '../../connections/duplex-of.ts';
import { TLSSocket } from 'node:tls';
import type { ClientError } from './client-error.ts';

/** Errors at what Go's server takes: UTF-8 in the path, lines that end in LF alone, a length that is given twice. */
const mendable =
  /^HPE_(INVALID_URL|INVALID_VERSION|CR_EXPECTED|LF_EXPECTED|INVALID_CONSTANT|UNEXPECTED_CONTENT_LENGTH)$/;

/** In Latin-1, where each byte is a character. */
const firstLine = /^([A-Z]+) ([^ \r\n]+) (HTTP\/1\.[01])\r?\n/;

/**
 * The request with which the packet begins, as the parser takes it, with what came after it in the same packet. Undefined
 * where the parser stopped elsewhere or for another mistake, and where the whole head is not in the packet.
 */
export function repairedRequest({ code = '', rawPacket, bytesParsed = 0 }: ClientError): Buffer | undefined {
  if (rawPacket === undefined || !mendable.test(code)) return undefined;
  const packet = rawPacket.toString('latin1');
  const first = firstLine.exec(packet);
  if (first === null) return undefined;
  const [line, method = '', target = '', version = ''] = first;
  const rest = packet.slice(line.length);
  const end = /^\r?\n|\r?\n\r?\n/.exec(rest);
  if (end === null || line.length + end.index + end[0].length < bytesParsed) return undefined;
  const headers = new Set(rest.slice(0, end.index).split(/\r?\n/));
  const lengths = [...headers].filter((header) => /^(content-length|transfer-encoding):/i.test(header));
  if (lengths.length > 1) return undefined;
  const head = [
    `${method} ${target.replaceAll(/[^!-~]/g, escaped)} ${version}`,
    ...[...headers].filter((header) => header !== '' && !/^connection:/i.test(header)),
    // The next request would need the same care.
    'Connection: close',
  ];
  return Buffer.from(`${head.join('\r\n')}\r\n\r\n${rest.slice(end.index + end[0].length)}`, 'latin1');
}

function escaped(byte: string): string {
  return `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`;
}

/** Lets the server continue with a connection after an error, beginning with `request`. */
export function serveRepaired(server: Server, socket: Socket, request: Buffer): void {
  // Those of the parser that stopped.
  for (const event of ['data', 'end']) socket.removeAllListeners(event);
  const input = new PassThrough();
  input.write(request);
  const connection = duplexOf(socket.pipe(input), socket);
  const { remoteAddress, remotePort } = socket;
  // An HTTPS server would begin another handshake with a `connection`.
  const event = socket instanceof TLSSocket ? 'secureConnection' : 'connection';
  server.emit(event, Object.assign(connection, { remoteAddress, remotePort }));
}
