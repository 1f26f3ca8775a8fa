import type { IncomingMessage } from 'node:http';
import { startProgram } from '../../../src/io/host/start-program.ts';
import { TailBuffer } from '../../checks/bounded-output.ts';
import { fromByteString } from '../../checks/go-url.ts';
import { checkTarget, redirectHop, type Hop } from '../../checks/http-redirect.ts';
import type { WatchHandler } from '../../config/resolve-watches.ts';
import { sendRequest } from '../../connections/request.ts';

/** What is kept of a handler's output for the log, in bytes. */
const outputBytesMax = 4096;
const requestsMax = 10;
const timerMsMax = 2 ** 31 - 1;

/** Tells a handler of a change: JSON, and the index that goes with it. Resolves with its output; rejects when it failed. */
export function runHandler(handler: WatchHandler, json: string, index: string): Promise<string> {
  switch (handler.kind) {
    case 'program':
      return runProgram(handler.args, json, index);
    case 'shell':
      return runProgram([process.env['SHELL'] || '/bin/sh', '-c', handler.script], json, index);
    case 'http':
      return callServer(handler, json, index);
  }
}

async function runProgram(args: readonly string[], json: string, index: string): Promise<string> {
  const output = new TailBuffer(outputBytesMax);
  const program = await startProgram(args, {
    env: { CONSUL_INDEX: index },
    input: { text: json },
    onOutput: (chunk) => output.push(chunk),
  });
  const { code, signal } = await program.closed;
  if (code !== 0) throw new Error(`${signal ?? `exit status ${code}`}: ${output.textWithNote()}`);
  return output.textWithNote();
}

async function callServer(
  handler: WatchHandler & { readonly kind: 'http' },
  json: string,
  index: string,
): Promise<string> {
  const { method, url, timeoutMs, tlsSkipVerify } = handler;
  const header = { 'Content-Type': ['application/json'], 'X-Consul-Index': [index], ...handler.header };
  const target = checkTarget(method.toUpperCase(), url, header);
  if ('problem' in target) throw new Error(target.problem);
  const signal = AbortSignal.timeout(timeoutMs > 0 ? Math.min(Math.ceil(timeoutMs), timerMsMax) : timerMsMax);
  let hop: Hop = { ...target, method: method.toUpperCase(), body: json };
  try {
    for (let sent = 0; sent < requestsMax; sent++) {
      const response = await sendRequest('watchHandler', urlOf(hop), {
        method: hop.method,
        headers: {
          ...Object.fromEntries(
            Object.entries(hop.header).map(([name, values]) => [
              name,
              values.length === 1 ? values.join() : [...values],
            ]),
          ),
          'Content-Length': String(Buffer.byteLength(hop.body)),
        },
        body: hop.body,
        signal,
        tls: { rejectUnauthorized: !tlsSkipVerify },
      });
      const next = redirectHop(hop, response);
      if (next === undefined) return await outputOf(response);
      response.destroy();
      if ('problem' in next) throw new Error(next.problem);
      hop = next.hop;
    }
  } catch (error) {
    throw signal.aborted ? new Error(`timeout of ${timeoutMs}ms exceeded`, { cause: error }) : error;
  }
  throw new Error(`stopped after ${requestsMax} redirects`);
}

function urlOf({ url }: Hop): URL {
  const { scheme, user, host, path, query } = url;
  return new URL(fromByteString(`${scheme}://${user === undefined ? '' : `${user}@`}${host}${path}${query}`));
}

async function outputOf(response: IncomingMessage): Promise<string> {
  const output = new TailBuffer(outputBytesMax);
  for await (const chunk of response) output.push(chunk as Buffer);
  const { statusCode: status = 0 } = response;
  if (status < 200 || status > 299) throw new Error(`status ${status}: ${output.textWithNote()}`);
  return output.textWithNote();
}
