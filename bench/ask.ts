import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import type { AgentProcess } from '../test/support/agent-process.ts';

export interface Got {
  readonly ms: number;
  readonly index: string;
  readonly body: Buffer;
}

/** Times one request until the last byte of its answer, which has to be a 200. */
export async function ask(
  agent: AgentProcess,
  method: string,
  path: string,
  body?: string | Buffer,
  headers: Readonly<Record<string, string>> = {},
): Promise<Got> {
  const began = performance.now();
  const asked = request({ host: '127.0.0.1', port: agent.httpPort, path, method, headers });
  asked.end(body);
  const [response] = (await once(asked, 'response')) as unknown as readonly [IncomingMessage];
  const chunks: Buffer[] = [];
  for await (const chunk of response as AsyncIterable<Buffer>) chunks.push(chunk);
  const index = String(response.headers['x-consul-index']);
  const got = { ms: performance.now() - began, index, body: Buffer.concat(chunks) };
  if (response.statusCode !== 200)
    throw new Error(`${method} ${path}: ${response.statusCode} ${got.body.toString()}`);
  return got;
}
