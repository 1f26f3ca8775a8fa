import type { IncomingMessage } from 'node:http';
import { sendRequest } from '../../connections/request.ts';
import type { AskJson } from './identity.ts';
import { Chunks } from '../../../src/kernel/chunks.ts';

const answerMsMax = 10_000;
const answerBytesMax = 1024 * 1024;

const redirectsMax = 10;

/** A request with a token follows no redirect: the token goes only where the auth method says. */
export const askJson: AskJson = async (url, options) => {
  let target = new URL(url);
  for (let left = options.token === undefined ? redirectsMax : 0; ; left--) {
    const answer = await send(target, options);
    const { location } = answer.headers;
    const isRedirect = [301, 302, 303, 307, 308].includes(answer.statusCode ?? 0);
    if (!isRedirect || location === undefined || left === 0) return jsonOf(answer, target);
    answer.destroy();
    const next = new URL(location, target);
    if (target.protocol === 'https:' && next.protocol !== 'https:') {
      throw new Error(`${target.host} redirects to an address without TLS`);
    }
    target = next;
  }
};

function send(target: URL, { ca, token, body }: Parameters<AskJson>[1]): Promise<IncomingMessage> {
  const text = body === undefined ? undefined : JSON.stringify(body);
  const headers: Record<string, string> = {
    Accept: 'application/json',
    ...(token === undefined ? {} : { Authorization: `Bearer ${token}` }),
    ...(text === undefined ? {} : { 'Content-Type': 'application/json' }),
  };
  return sendRequest('login', target, {
    method: text === undefined ? 'GET' : 'POST',
    headers,
    body: text,
    tls: { ca: ca || undefined },
    signal: AbortSignal.timeout(answerMsMax),
  });
}

async function jsonOf(answer: IncomingMessage, target: URL): Promise<unknown> {
  const chunks = new Chunks();
  for await (const chunk of answer as AsyncIterable<Buffer>) {
    if (chunks.bytes + chunk.length > answerBytesMax)
      throw new Error(`${target.host} answers with more than ${answerBytesMax} bytes`);
    chunks.push(chunk);
  }
  const status = answer.statusCode ?? 0;
  if (status < 200 || status >= 300) throw new Error(`${target.host} answers ${status}`);
  try {
    return JSON.parse(Buffer.concat(chunks.take()).toString('utf8'));
  } catch {
    throw new Error(`${target.host} does not answer with JSON`);
  }
}
