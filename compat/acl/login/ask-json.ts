import { request as plainRequest, type IncomingMessage } from 'node:http';
import { request as tlsRequest } from 'node:https';
import type { AskJson } from './identity.ts';

const answerMsMax = 10_000;
const answerBytesMax = 1024 * 1024;

/** Follows no redirect: a bearer token goes only where the auth method says. */
export const askJson: AskJson = async (url, { ca, token, body }) => {
  const target = new URL(url);
  const text = body === undefined ? undefined : JSON.stringify(body);
  const headers: Record<string, string> = {
    Accept: 'application/json',
    ...(token === undefined ? {} : { Authorization: `Bearer ${token}` }),
    ...(text === undefined ? {} : { 'Content-Type': 'application/json' }),
  };
  const options = {
    method: text === undefined ? 'GET' : 'POST',
    headers,
    agent: false as const,
    ...(ca === '' ? {} : { ca }),
    signal: AbortSignal.timeout(answerMsMax),
  };
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    const send = target.protocol === 'https:' ? tlsRequest : plainRequest;
    send(target, options, resolve).once('error', reject).end(text);
  });
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of answer as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > answerBytesMax)
      throw new Error(`${target.host} answers with more than ${answerBytesMax} bytes`);
    chunks.push(chunk);
  }
  const status = answer.statusCode ?? 0;
  if (status < 200 || status >= 300) throw new Error(`${target.host} answers ${status}`);
  try {
    return JSON.parse(Buffer.concat(chunks).toString('utf8'));
  } catch {
    throw new Error(`${target.host} does not answer with JSON`);
  }
};
