import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Rng } from '../../../test/sim/lib/rng.ts';
import { projectRoot, runCommand } from '../../../test/support/agent-process.ts';
import { type Operation, Recorder } from '../../../test/support/history/history.ts';
import { isOfGateway, type Observations, type Place } from './observations.ts';

type Call =
  | { readonly kind: 'read'; readonly isConsistent: boolean }
  | { readonly kind: 'delete' }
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
    cwd: join(projectRoot(), 'bench/drills/porcupine'),
  });
  return checker;
}

/**
 * Clients that share a few keys and locks, and send each request to any place in the owner's region. Porcupine checks what they were
 * told, also by default reads.
 */
export class History {
  /** While a step changes indexes, a `?cas=` may get `false` although its key is unchanged. That has no effect, and is not recorded. */
  indexesMayChange = false;
  readonly #seen: Observations;
  readonly #places: () => readonly Place[];
  readonly #readsByDefault: () => boolean;
  readonly #recorder = new Recorder<Call, Result>();
  /** The ids of the default reads that Consul has served. */
  readonly #readAtConsul = new Set<number>();

  constructor(seen: Observations, places: () => readonly Place[], readsByDefault: () => boolean) {
    this.#readsByDefault = readsByDefault;
    this.#seen = seen;
    this.#places = places;
  }

  /** No fault may end the session. */
  addClient(name: string, session: string, thinkMs: number): void {
    const rng = new Rng(name);
    const anywhere = (): Place => rng.pick(this.#places());
    let count = 0;
    this.#seen.repeat(thinkMs, async () => {
      const key = `eu/history/${Math.floor(performance.now() / keyLifeMs)}`;
      const value = `${name}-${count++}`;
      const kind = rng.pick(['put', 'delete', 'cas', 'acquire', 'release'] as const);
      if (kind === 'put') await this.#write(anywhere(), key, { kind, value });
      else if (kind === 'delete') await this.#write(anywhere(), key, { kind });
      else if (kind !== 'cas')
        await this.#write(anywhere(), key, { kind, value, session }, `?${kind}=${session}`);
      // A read at once after the write is the likeliest to be stale.
      const read = await this.#read(anywhere(), key, rng.chance(0.25) || !this.#readsByDefault());
      // As behind a load balancer, the index may be another server's.
      if (kind === 'cas' && read !== undefined)
        await this.#write(anywhere(), key, { kind, value, expected: read.value }, `?cas=${read.index}`);
    });
  }

  /** `checker`: see `buildChecker`. Returns the history, as that program reads it. */
  async check(checker: string): Promise<string> {
    // These reads would show a lost write.
    for (const key of new Set(this.#recorder.operations().map((operation) => operation.key)))
      await Promise.all(this.#places().map((place) => this.#read(place, key, true)));
    const mayBeStale = ({ id, completedAt }: Operation<Call, Result>): boolean =>
      this.#readAtConsul.has(id) && this.#seen.isInElection(performance.timeOrigin + completedAt / 1000);
    const stdin = JSON.stringify(this.#recorder.operations().filter((each) => !mayBeStale(each)));
    const { code, stdout, stderr } = await runCommand(checker, [], { stdin });
    if (code !== 0) {
      const lines = `${stdout}${stderr}`.trim().split('\n');
      this.#seen.wrong.push(...lines.map((line) => `not proved linearizable: ${line}`));
    }
    return stdin;
  }

  /** Returns undefined without a response. */
  async #read(
    { name, client }: Place,
    key: string,
    isConsistent: boolean,
  ): Promise<{ value: string; index: number } | undefined> {
    const id = this.#recorder.invoke(name, key, { kind: 'read', isConsistent }, nowUs());
    const response = await client
      .get(`/v1/kv/${key}${isConsistent ? '?consistent' : ''}`, AbortSignal.timeout(timeoutMs))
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
    if (!isConsistent && !isOfGateway(response)) this.#readAtConsul.add(id);
    const value = Buffer.from(entry?.Value ?? '', 'base64').toString();
    this.#recorder.complete(id, { value, session: entry?.Session ?? '' }, nowUs());
    return { value, index: entry?.ModifyIndex ?? 0 };
  }

  async #write(
    { name, client }: Place,
    key: string,
    call: Exclude<Call, { kind: 'read' }>,
    query = '',
  ): Promise<void> {
    const id = this.#recorder.invoke(name, key, call, nowUs());
    try {
      const { status, text } = await client.ask(
        call.kind === 'delete' ? 'DELETE' : 'PUT',
        `/v1/kv/${key}${query}`,
        call.kind === 'delete' ? '' : call.value,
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
