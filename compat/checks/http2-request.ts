import { STATUS_CODES, type IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { settings } from './http2-session.ts';

/** What a check reads of a response, in either version of HTTP. */
export type CheckResponse = Readable &
  Pick<IncomingMessage, 'statusCode' | 'statusMessage' | 'headers' | 'complete'>;

/** HTTP/2 forbids these, and Go's client leaves them out. */
const ofConnection = new Set(['connection', 'keep-alive', 'proxy-connection', 'upgrade', 'te']);

/** Sends one request on a connection whose server has chosen HTTP/2. `headers`: names and values, alternating, as for HTTP/1.1. */
export async function requestByHttp2(
  socket: Socket,
  {
    method,
    path,
    headers,
  }: { readonly method: string; readonly path: string; readonly headers: readonly string[] },
  body: Buffer | undefined,
): Promise<CheckResponse> {
  const { connect } = await import('node:http2');
  const head: Record<string, string | string[]> = { ':method': method, ':path': path };
  for (let at = 0; at < headers.length; at += 2) {
    const [given = '', value = ''] = headers.slice(at, at + 2);
    const name = given.toLowerCase().replace(/^host$/, ':authority');
    const earlier = head[name];
    if (!ofConnection.has(name)) head[name] = earlier === undefined ? value : [earlier, value].flat();
  }
  // The name of the session is not sent.
  const session = connect('https://check', { createConnection: () => socket, settings });
  return new Promise<CheckResponse>((resolve, reject) => {
    const stream = session.on('error', reject).request(head, { endStream: body === undefined });
    stream.on('error', reject).once('close', () => {
      session.destroy();
      reject(new Error('EOF'));
    });
    stream.once('response', (received) => {
      const statusCode = Number(received[':status']);
      const facts = {
        statusCode,
        statusMessage: STATUS_CODES[statusCode],
        headers: received,
        complete: false,
      };
      const response = Object.assign(stream, facts);
      resolve(response.once('end', () => (response.complete = true)));
    });
    if (body !== undefined) stream.end(body);
  }).catch((error: unknown) => {
    session.destroy();
    throw error;
  });
}
