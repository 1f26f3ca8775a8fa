import { request as httpRequest } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { comparable } from '../compat/dns/comparable-response.ts';
import { ask } from '../compat/dns/dns-client.ts';

/** An answer without any processing: redirects are not followed, and only gzip is decoded. */
export interface Answer {
  readonly status: number;
  /** The names have the letter case in which they were sent. */
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Buffer;
}

export interface RawRequest {
  readonly method: string;
  /** Sent exactly as given, including `..`, `//` and escapes. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  readonly chunked?: boolean;
  /** Resolves with the first part of the answer and closes the connection, for answers without an end. */
  readonly stream?: boolean;
}

const answerMsMax = 60_000;
const bytesSentUnasked = 200_000;

/** Sends one request on a connection of its own. */
export function exchange(
  baseUrl: string,
  { method, path, headers, body, chunked, stream }: RawRequest,
): Promise<Answer> {
  const { hostname, port } = new URL(baseUrl);
  // A server can refuse a large body by its length and close the connection before it has read the body. The answer
  // would then be lost. So a large body is sent only after the server's `100 Continue`.
  const waits = body !== undefined && body.length > bytesSentUnasked && chunked !== true;
  return new Promise((resolve, reject) => {
    const sent = httpRequest({
      hostname,
      port,
      method,
      path,
      headers: {
        ...(body === undefined ? {} : lengthHeader(body, chunked === true)),
        ...(waits ? { Expect: '100-continue' } : {}),
        ...headers,
      },
      agent: false,
      timeout: answerMsMax,
    });
    sent.once('timeout', () => sent.destroy(new Error(`${method} ${path}: no answer in ${answerMsMax} ms`)));
    sent.once('error', reject);
    sent.once('response', (response) => {
      const chunks: Buffer[] = [];
      const answered = (): void => {
        const raw = Buffer.concat(chunks);
        const zipped = response.headers['content-encoding'] === 'gzip' && stream !== true;
        resolve({
          status: response.statusCode ?? 0,
          headers: pairs(response.rawHeaders),
          body: zipped ? gunzipSync(raw) : raw,
        });
      };
      response.once('error', reject);
      response.once('end', answered);
      response.on('data', (chunk: Buffer) => {
        chunks.push(chunk);
        if (stream !== true) return;
        answered();
        sent.destroy();
      });
    });
    if (!waits) {
      sent.end(body);
      return;
    }
    sent.once('continue', () => sent.end(body));
    sent.once('response', () => sent.end());
    sent.flushHeaders();
  });
}

/** Asks a question such as `web.service.consul SRV` over TCP, where no answer is left out by chance. */
export async function askDns(port: number, question: string): Promise<Answer> {
  const [name = '', type = ''] = question.split(' ');
  const { bytes: _, ...response } = comparable(await ask({ name, type, port, tcp: true }));
  return {
    status: 200,
    headers: [['Content-Type', 'application/json']],
    body: Buffer.from(JSON.stringify(response)),
  };
}

function lengthHeader(body: string | Uint8Array, chunked: boolean): Record<string, string> {
  return chunked ? { 'Transfer-Encoding': 'chunked' } : { 'Content-Length': String(Buffer.byteLength(body)) };
}

/** The value of a header, by its name in any letter case. */
export function headerOf(answer: Answer, name: string): string | undefined {
  return answer.headers.find(([sent]) => sent.toLowerCase() === name.toLowerCase())?.[1];
}

function pairs(rawHeaders: readonly string[]): (readonly [string, string])[] {
  return rawHeaders.flatMap((name, i) => (i % 2 === 0 ? [[name, rawHeaders[i + 1] ?? ''] as const] : []));
}
