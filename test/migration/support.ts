import { copyFromConsul, type CopySummary } from '../../migration/once/copy.ts';
import type { CopyOptions } from '../../migration/once/copy-run.ts';
import type { ConsulReader } from '../../migration/consul/read/consul-reader.ts';
import { Connection, type ConnectionOptions } from '../../migration/consul/http/connection.ts';
import {
  HttpConsulReader,
  defaultBounds,
  type AnswerBounds,
} from '../../migration/consul/read/http-consul-reader.ts';
import { sourceIdentity } from '../../migration/consul/cluster/cluster-id.ts';
import type { MirrorTarget } from '../../migration/once/target.ts';
import type { Host } from '../../cli/migrate/host.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import { systemClock } from '../../src/io/host/clock.ts';

export function connect(address: string, options: Partial<ConnectionOptions> = {}): Connection {
  return new Connection({
    address,
    timeoutMs: 10_000,
    concurrencyMax: 8,
    requestsPerSecondMax: 10_000,
    attemptsMax: 6,
    clock: systemClock,
    chance: () => 0,
    ...options,
  });
}

export function readerOf(address: string, bounds: Partial<AnswerBounds> = {}): HttpConsulReader {
  return new HttpConsulReader(connect(address), { ...defaultBounds, ...bounds });
}

/** Copies everything, unless `options` say otherwise. */
export async function copy(
  source: ConsulReader,
  target: MirrorTarget,
  options: Partial<CopyOptions> = {},
): Promise<CopySummary> {
  const sourceSelf = options.sourceSelf ?? (await source.self());
  return copyFromConsul({
    source,
    target,
    sourceId: options.sourceId ?? (await sourceIdentity(source, sourceSelf)),
    sourceSelf,
    tokenGiven: false,
    prefixes: [''],
    kv: true,
    catalog: true,
    dryRun: false,
    allowDeletes: false,
    startOver: false,
    clock: systemClock,
    ...options,
  });
}

/** A clock on which sleeping ends at once, and moves the time on. */
export function jumpingClock(startMs = 1_700_000_000_000): Clock & { readonly slept: number[] } {
  let nowMs = startMs;
  const slept: number[] = [];
  return {
    ...systemClock,
    slept,
    monoMs: () => nowMs,
    fleetMs: () => nowMs,
    sleep: async (ms) => {
      slept.push(ms);
      nowMs += ms;
    },
  };
}

/** Sends a request that must be answered with 200. Resolves to the body. */
export async function ask(
  url: string,
  path: string,
  method = 'GET',
  body?: string | Uint8Array,
): Promise<string> {
  const response = await fetch(`${url}${path}`, { method, ...(body === undefined ? {} : { body }) });
  const text = await response.text();
  if (response.status !== 200) throw new Error(`${method} ${path}: ${response.status} ${text}`);
  return text;
}

export function put(url: string, key: string, value: string | Uint8Array, query = ''): Promise<string> {
  return ask(url, `/v1/kv/${key.split('/').map(encodeURIComponent).join('/')}${query}`, 'PUT', value);
}

/** Sets keys that no URL can name. */
export function putByTxn(url: string, keys: Readonly<Record<string, string>>): Promise<string> {
  const operations = Object.entries(keys).map(([key, value]) => ({
    KV: { Verb: 'set', Key: key, Value: Buffer.from(value).toString('base64') },
  }));
  return ask(url, '/v1/txn', 'PUT', JSON.stringify(operations));
}

export function register(url: string, registration: object): Promise<string> {
  return ask(url, '/v1/catalog/register', 'PUT', JSON.stringify(registration));
}

export function deregister(url: string, registration: object): Promise<string> {
  return ask(url, '/v1/catalog/deregister', 'PUT', JSON.stringify(registration));
}

export type TestHost = Host & {
  readonly printed: string[];
  readonly complained: string[];
  readonly lines: string[];
};

/** A command's host that keeps the output. */
export function testHost(clock: Clock = systemClock, options: Partial<Host> = {}): TestHost {
  const printed: string[] = [];
  const complained: string[] = [];
  const lines: string[] = [];
  return {
    env: {},
    clock,
    signal: new AbortController().signal,
    print: (text) => printed.push(text),
    complain: (text) => complained.push(text),
    progress: { step: () => undefined, line: (text) => lines.push(text), end: () => undefined },
    args: ['migrate', 'test'],
    version: '0.0.0-test',
    printed,
    complained,
    lines,
    ...options,
  };
}
