import { createWriteStream, existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { setTimeout } from 'node:timers/promises';
import { createGzip } from 'node:zlib';
import type { Command } from 'commander';
import { formatGoDuration, nsPerMs } from '../../compat/wire/go-duration.ts';
import { renderJson } from '../../compat/wire/go-json.ts';
import { CommandFailure, during, Misuse } from '../../compat/client/failure.ts';
import { boolFlag, durationFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import { jsonOf, type Api } from '../../compat/client/api.ts';
import { addConsulCommand } from './command.ts';
import { peersTable, type RaftConfiguration } from './operator/raft.ts';

interface DebugFlags {
  readonly archive?: boolean;
  readonly capture?: readonly string[];
  readonly duration: number;
  readonly interval: number;
  readonly output?: string;
  readonly since?: string;
}

/** What is asked once, by the name of its file. */
const onceFiles: Readonly<Record<string, string>> = {
  host: '/v1/agent/host',
  agent: '/v1/agent/self',
  members: '/v1/agent/members?wan=1',
  cluster: '/v1/agent/members?wan=1',
};

/** `cluster` is the name that `members` had in older versions of Consul. */
const targets = ['metrics', 'logs', 'pprof', 'host', 'agent', 'members'];
const durationMsMin = 10_000;
const intervalMsMin = 5000;

export function registerDebug(program: Command): void {
  addConsulCommand<DebugFlags>(program, 'debug', {
    summary: 'Collect what helps to find a fault',
    description:
      'Asks a gateway for its configuration, its members, its metrics and its log for some time, and puts all of it ' +
      'into an archive for those who look for a fault. The archive holds names and addresses, and no keys or values.',
    asks: 'agent',
    flags: [
      boolFlag('archive', 'Make one compressed file. On unless turned off: then a directory.').default(true),
      listFlag('capture', 'what', `Only this: ${targets.join(', ')}.`),
      durationFlag('duration', 'How long to collect.').default(300_000, '5m'),
      durationFlag('interval', 'How often to ask for metrics.').default(30_000, '30s'),
      textFlag('output', 'path', 'Where to put it. Default: consul-debug- and the time, in this directory.'),
      textFlag('since', 'duration', 'Refused: with it Consul runs hcdiag, which is a program of its own.'),
    ],
    after: 'Ctrl-C ends the collecting early; what there is by then is saved.',
    run: async ({ flags, operands, api: open, say }) => {
      if (operands.length > 0) throw new Misuse('==> debug: Too many arguments provided, expected 0');
      const capture = flags.capture ?? targets;
      check(flags, capture);
      const output = flags.output ?? `consul-debug-${timeName()}`;
      const saved = flags.archive === false ? output : `${output}.tar.gz`;
      if (existsSync(saved))
        throw new CommandFailure(`==> Capture validation failed: ${saved} exists already`);
      const api = open();
      const self = await during(
        '==> Capture validation failed: error querying target agent',
        api.json<{ readonly Config?: { readonly Version?: string } }>('GET', '/v1/agent/self'),
      );
      const [duration, interval] = [flags.duration, flags.interval].map((ms) =>
        formatGoDuration(ms * nsPerMs),
      );
      say('==> Starting debugger and capturing static information...');
      for (const [name, value] of [
        ['Agent Version', self.Config?.Version ?? ''],
        ['Interval', interval],
        ['Duration', duration],
        ['Output', saved],
        ['Capture', capture.join(', ')],
      ]) {
        say(`${`${name}:`.padStart(19)} '${value}'`);
      }
      const index = {
        Version: 1,
        AgentVersion: self.Config?.Version,
        Interval: interval,
        Duration: duration,
        Targets: capture,
      };
      const files = new Map([['index.json', Buffer.from(renderJson(index, 2))]]);
      await collect(api, capture, flags, files);
      await (flags.archive === false ? writeDirectory(output, files) : writeArchive(output, files));
      return {
        text: `    Saved debug ${flags.archive === false ? 'directory' : 'archive'}: ${saved}`,
        json: { Output: saved, Files: [...files.keys()] },
      };
    },
  });
}

/** The present time, for the name of a file. */
function timeName(): string {
  return new Date().toISOString().replace(/\.\d+/, '').replaceAll(':', '-');
}

function check({ duration, interval, since }: DebugFlags, capture: readonly string[]): void {
  const failed = '==> Capture validation failed:';
  if (since) throw new Misuse(`${failed} -since is not supported: it runs hcdiag, which is not built in`);
  if (duration < durationMsMin) throw new Misuse(`${failed} duration must be longer than 10s`);
  if (interval < intervalMsMin) throw new Misuse(`${failed} interval must be longer than 5s`);
  if (duration < interval) throw new Misuse(`${failed} duration must be longer than interval`);
  const unknown = capture.find((target) => !targets.includes(target) && target !== 'cluster');
  if (unknown !== undefined) throw new Misuse(`${failed} target not found: ${unknown}`);
}

type Files = Map<string, Buffer>;

/** What cannot be had is left out, with a line on stderr: the rest helps all the same. */
async function collect(api: Api, capture: readonly string[], flags: DebugFlags, files: Files): Promise<void> {
  const fetchInto = async (file: string, path: string, signal?: AbortSignal): Promise<Buffer | undefined> => {
    try {
      const body = await api.done('GET', path, { signal });
      files.set(file, body);
      return body;
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      console.error(`${file} is left out: ${error.message.split('\n')[0]}`);
      return undefined;
    }
  };
  for (const target of capture) {
    const path = onceFiles[target];
    if (path !== undefined) await fetchInto(`${target}.json`, path);
  }
  const cluster = files.get('cluster.json');
  if (cluster !== undefined) files.set('members.json', cluster);
  const peers = await fetchInto('listpeers.json', '/v1/operator/raft/configuration');
  // A table in spite of its name, as in Consul.
  if (peers !== undefined)
    files.set('listpeers.json', Buffer.from(peersTable(jsonOf<RaftConfiguration>(peers))));
  const repeated = capture.filter((target) => onceFiles[target] === undefined);
  if (repeated.length === 0) return;

  const ended = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => ended.abort());
  const log = repeated.includes('logs') ? collectLog(api, ended.signal, files) : Promise.resolve();
  const profile = (file: string, kind: string, ms: number): Promise<unknown> =>
    fetchInto(file, `/debug/pprof/${kind}?seconds=${Math.floor(ms / 1000)}`, ended.signal);
  const profiles = repeated.includes('pprof')
    ? [profile('profile.prof', 'profile', flags.duration), profile('trace.out', 'trace', flags.interval)]
    : [];
  const samples: Buffer[] = [];
  const endsAt = performance.now() + flags.duration;
  while (!ended.signal.aborted && performance.now() < endsAt) {
    const directory = timeName();
    const sample = repeated.includes('metrics')
      ? await fetchInto(`${directory}/metrics.json`, '/v1/agent/metrics')
      : undefined;
    if (sample !== undefined) samples.push(sample, Buffer.from('\n'));
    if (repeated.includes('pprof')) {
      await fetchInto(`${directory}/heap.prof`, '/debug/pprof/heap');
      await fetchInto(`${directory}/goroutine.prof`, '/debug/pprof/goroutine');
    }
    const leftMs = Math.max(0, endsAt - performance.now());
    await setTimeout(Math.min(flags.interval, leftMs), undefined, { signal: ended.signal }).catch(
      () => undefined,
    );
  }
  if (samples.length > 0) files.set('metrics.json', Buffer.concat(samples));
  await Promise.all(profiles);
  ended.abort();
  await log;
}

async function collectLog(api: Api, signal: AbortSignal, files: Files): Promise<void> {
  const chunks: Buffer[] = [];
  try {
    const log = await api.stream('GET', '/v1/agent/monitor', { query: { loglevel: 'DEBUG' }, signal });
    for await (const chunk of log) chunks.push(chunk as Buffer);
  } catch (error) {
    if (!signal.aborted) console.error(`The log breaks off: ${(error as Error).message}`);
  }
  files.set('consul.log', Buffer.concat(chunks));
}

async function writeDirectory(output: string, files: Files): Promise<void> {
  for (const [name, contents] of files) {
    const path = join(output, name);
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    await writeFile(path, contents, { mode: 0o600 });
  }
}

async function writeArchive(output: string, files: Files): Promise<void> {
  const { pack } = await import('tar-stream');
  const archive = pack();
  for (const [name, contents] of files)
    archive.entry({ name: `${basename(output)}/${name}`, mode: 0o600 }, contents);
  archive.finalize();
  await pipeline(archive, createGzip(), createWriteStream(`${output}.tar.gz`, { mode: 0o600 }));
}
