import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Rng } from '../../../test/sim/lib/rng.ts';
import { runCommand } from '../../../test/support/agent-process.ts';
import { Recorder } from '../../../test/support/history/history.ts';
import type { Member, Observations, Place } from './observations.ts';

type Call =
  | { readonly kind: 'read' }
  | { readonly kind: 'put'; readonly value: string }
  | { readonly kind: 'cas'; readonly value: string; readonly expected: string }
  | { readonly kind: 'acquire' | 'release'; readonly value: string; readonly session: string };

type Result = { readonly value: string; readonly session: string } | { readonly applied: boolean };

/** A write without a response stays open to the end of its key's history, and doubles the search. So keys change, and its client pauses. */
const keyLifeMs = 3000;
const pauseMs = 1500;
const timeoutMs = 2000;

const nowUs = (): number => Math.round(performance.now() * 1000);

/** Builds the program of ../porcupine into that directory, and returns its path. */
export function buildChecker(directory: string): string {
  const checker = join(directory, 'porcupine');
  execFileSync('go', ['build', '-buildvcs=false', '-o', checker, '.'], {
    cwd: join(import.meta.dirname, '../porcupine'),
  });
  return checker;
}

/** Clients that share a few keys and locks, and send each request to any server. Porcupine checks what they were told. */
export class History {
  /** While a step changes indexes, a `?cas=` may get `false` although its key is unchanged. That has no effect, and is not recorded. */
  indexesMayChange = false;
  readonly #seen: Observations;
  readonly #servers: () => readonly Member[];
  readonly #recorder = new Recorder<Call, Result>();

  constructor(seen: Observations, servers: () => readonly Member[]) {
    this.#seen = seen;
    this.#servers = servers;
  }

  /** Its session belongs to the host, and has neither TTL nor checks, so that no fault ends it. */
  async addClient(name: string, host: Place, thinkMs: number): Promise<void> {
    const request = { Checks: [], NodeChecks: [] };
    const { ID: session } = await host.client.json<{ ID: string }>('/v1/session/create', request);
    const rng = new Rng(name);
    let count = 0;
    this.#seen.repeat(thinkMs, async () => {
      const key = `eu/history/${Math.floor(performance.now() / keyLifeMs)}`;
      const [server, value] = [rng.pick(this.#servers()), `${name}-${count++}`];
      const kind = rng.pick(['read', 'put', 'cas', 'acquire', 'release'] as const);
      if (kind === 'read') await this.#read(server, key);
      else if (kind === 'put') await this.#write(server, key, { kind, value });
      else if (kind !== 'cas')
        await this.#write(server, key, { kind, value, session }, `?${kind}=${session}`);
      else {
        // As behind a load balancer, the index may be another server's.
        const read = await this.#read(rng.pick(this.#servers()), key);
        if (read !== undefined)
          await this.#write(server, key, { kind, value, expected: read.value }, `?cas=${read.index}`);
      }
    });
  }

  /** `checker`: see `buildChecker`. Returns the history, as that program reads it. */
  async check(checker: string): Promise<string> {
    // These reads would show a lost write.
    for (const key of new Set(this.#recorder.operations().map((operation) => operation.key)))
      await Promise.all(this.#servers().map((server) => this.#read(server, key)));
    const stdin = JSON.stringify(this.#recorder.operations());
    const { code, stdout, stderr } = await runCommand(checker, [], { stdin });
    if (code !== 0) {
      const lines = `${stdout}${stderr}`.trim().split('\n');
      this.#seen.wrong.push(...lines.map((line) => `not proved linearizable: ${line}`));
    }
    return stdin;
  }

  /** Returns undefined without a response. */
  async #read({ name, api }: Member, key: string): Promise<{ value: string; index: number } | undefined> {
    const id = this.#recorder.invoke(name, key, { kind: 'read' }, nowUs());
    const response = await api
      .get(`/v1/kv/${key}?consistent`, AbortSignal.timeout(timeoutMs))
      .catch(() => undefined);
    if (response?.status !== 200 && response?.status !== 404) {
      this.#recorder.refused(id);
      return undefined;
    }
    const [entry] = JSON.parse(response.text || '[]') as {
      Value: string;
      Session?: string;
      ModifyIndex: number;
    }[];
    const value = Buffer.from(entry?.Value ?? '', 'base64').toString();
    this.#recorder.complete(id, { value, session: entry?.Session ?? '' }, nowUs());
    return { value, index: entry?.ModifyIndex ?? 0 };
  }

  async #write(
    { name, api }: Member,
    key: string,
    call: Call & { value: string },
    query = '',
  ): Promise<void> {
    const id = this.#recorder.invoke(name, key, call, nowUs());
    try {
      const { status, text } = await api.put(
        `/v1/kv/${key}${query}`,
        call.value,
        AbortSignal.timeout(timeoutMs),
      );
      const applied = text.trim() === 'true';
      if (status === 200 && !applied && call.kind === 'cas' && this.indexesMayChange)
        return this.#recorder.refused(id);
      if (status === 200) return this.#recorder.complete(id, { applied }, nowUs());
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ECONNREFUSED') return this.#recorder.refused(id);
    }
    await sleep(pauseMs);
  }
}
