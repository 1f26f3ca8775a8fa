import { Agent as HttpAgent } from 'node:http';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Agent } from 'node:https';
import { trustMachineAuthorities } from '../../../src/io/host/machine-authorities.ts';
import { TailBuffer } from '../../checks/bounded-output.ts';
import type { WatchHandler } from '../../config/resolve-watches.ts';
import { lookup } from '../../../src/io/host/lookup.ts';

/** What is kept of a handler's output for the log, in bytes. */
const outputBytesMax = 4096;

/** Tells a handler of a change: JSON, and the index that goes with it. Resolves with its output; rejects when it failed. */
export function runHandler(handler: WatchHandler, json: string, index: string): Promise<string> {
  switch (handler.kind) {
    case 'program':
      return runProgram(handler.args, json, index);
    case 'shell':
      return runProgram([process.env['SHELL'] || '/bin/sh', '-c', handler.script], json, index);
    case 'http':
      return sendRequest(handler, json, index);
  }
}

async function runProgram(
  [command = '', ...args]: readonly string[],
  json: string,
  index: string,
): Promise<string> {
  const child = spawn(command, args, { env: { ...process.env, CONSUL_INDEX: index } });
  const output = new TailBuffer(outputBytesMax);
  child.stdout.on('data', (chunk: Buffer) => output.push(chunk));
  child.stderr.on('data', (chunk: Buffer) => output.push(chunk));
  // A program need not read what it is told.
  child.stdin.on('error', () => undefined);
  child.stdin.end(json);
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null];
  if (code !== 0) throw new Error(`${signal ?? `exit status ${code}`}: ${output.textWithNote()}`);
  return output.textWithNote();
}

async function sendRequest(
  handler: WatchHandler & { readonly kind: 'http' },
  json: string,
  index: string,
): Promise<string> {
  const { default: axios } = await import('axios');
  trustMachineAuthorities();
  const { status, data } = await axios.request<string>({
    url: handler.url,
    method: handler.method,
    data: json,
    timeout: handler.timeoutMs,
    headers: {
      'Content-Type': 'application/json',
      'X-Consul-Index': index,
      ...Object.fromEntries(Object.entries(handler.header).map(([name, values]) => [name, [...values]])),
    },
    httpAgent: new HttpAgent({ lookup }),
    httpsAgent: new Agent({ lookup, rejectUnauthorized: !handler.tlsSkipVerify }),
    responseType: 'text',
    transformRequest: (body: string) => body,
    validateStatus: () => true,
  });
  const output = new TailBuffer(outputBytesMax);
  output.push(Buffer.from(data));
  if (status < 200 || status > 299) throw new Error(`status ${status}: ${output.textWithNote()}`);
  return output.textWithNote();
}
