import { setTimeout as delay } from 'node:timers/promises';
import { consulIndexMax } from '../../../migration/consul/rules/consul-index.ts';
import type { FleetAnswer, FleetClient } from '../../../test/support/fleet-client.ts';
import type { Region } from '../../../test/support/reference/machine.ts';

/** What clients know of a machine, of the reference fleet or of a site under systemd. */
export interface Member {
  readonly name: string;
  readonly region: Region;
  readonly datacenter: string;
  readonly isServer: boolean;
  readonly address: string;
  readonly url: string;
  readonly api: FleetClient;
  client(token?: string): FleetClient;
}

/** Where a client sends its requests: to a server, to its host's agent, or to the balancer. */
export interface Place<Client = FleetClient> {
  readonly name: string;
  readonly kind: 'server' | 'host' | 'balancer';
  readonly region: Region;
  readonly machine?: Member;
  readonly client: Client;
}

export function placeAt(machine: Member, token: string): Place {
  const { name, region, isServer } = machine;
  return { name, region, machine, kind: isServer ? 'server' : 'host', client: machine.client(token) };
}

/** A place that may also be in the simulator. */
export type AnyPlace = Place<Pick<FleetClient, 'ask'>>;

export interface Failure {
  readonly place: AnyPlace;
  readonly why: string;
  /** By the wall clock, as in the machines' logs. */
  readonly beganMs: number;
  readonly endedMs: number;
}

/** How often each text of a failure occurs. */
export function counted(failures: readonly Failure[]): Readonly<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (const { place, why } of failures) {
    const text = `${place.name}: ${why.replaceAll(/\d{4,}/g, 'N')}`;
    counts[text] = (counts[text] ?? 0) + 1;
  }
  return counts;
}

/** The moments in which a server of Consul began or ceased to lead, from the servers' logs. */
export function electionsOfConsul(logs: string): readonly number[] {
  const lines = logs.matchAll(
    /^\s*(\S+) .*agent\.server.*(?:entering leader state|cluster leadership lost)/gm,
  );
  return [...lines].map(([, time = '']) => Date.parse(time));
}

/** No election of Consul excuses such a response. */
export function isOfGateway({ index }: FleetAnswer): boolean {
  return index > consulIndexMax;
}

const timeoutMs = 10_000;

/** What all clients of one drill share: the time that they run, and what they noticed. */
export class Observations {
  readonly sleep: (ms: number) => Promise<void>;
  /** The machines that the drill has harmed. Their own clients may fail, but must not get wrong responses. */
  readonly harmed = new Set<Member>();
  /** What `ask` has sent. */
  readonly sent = { requests: 0, writes: 0 };
  readonly failures: Failure[] = [];
  readonly wrong: string[] = [];
  readonly lostLocks: string[] = [];
  readonly doubledLocks: string[] = [];
  /** The longest time for which two clients have believed that they held the same lock. */
  overlapMs = 0;
  /** When Consul changed its leader, by the wall clock. */
  readonly #elections: number[] = [];
  readonly #over = new AbortController();
  readonly #running = new Set<Promise<void>>();

  /** The simulator passes its own `sleep`. */
  constructor(sleep: (ms: number) => Promise<void> = delay) {
    this.sleep = sleep;
  }

  /** It aborts when the clients are to stop. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  isHealthy({ machine }: AnyPlace): boolean {
    return machine === undefined || !this.harmed.has(machine);
  }

  /** Sends one request, and never repeats it. Returns undefined if it failed. 200, 404 and the statuses in `expected` are no failures. */
  async ask(
    place: AnyPlace,
    method: string,
    path: string,
    body?: string,
    expected: readonly number[] = [],
  ): Promise<FleetAnswer | undefined> {
    const beganMs = Date.now();
    this.sent.requests += 1;
    this.sent.writes += Number(method !== 'GET');
    // A blocking query is late only once its own wait is over.
    const waitMs = 1000 * Number(/[?&]wait=(\d+)s/.exec(path)?.[1] ?? 0);
    try {
      const signal = AbortSignal.timeout(waitMs + timeoutMs);
      const response = await place.client.ask(method, `/v1/${path}`, body, signal);
      if ([200, 404, ...expected].includes(response.status)) return response;
      if (response.status === 409 && response.text.includes('index is stale')) return response;
      this.failed(place, `${response.status} ${response.text.slice(0, 120)}`, beganMs);
    } catch (error) {
      this.failed(
        place,
        (error as Error).name === 'AbortError'
          ? `no response in 10 s to ${method} ${path.split(/[/?]/)[0]}`
          : String(error),
        beganMs,
      );
    }
    return undefined;
  }

  /** Returns whether a write was applied, or undefined if that is not known. */
  async write(place: AnyPlace, method: string, path: string, body = ''): Promise<boolean | undefined> {
    const response = await this.ask(place, method, path, body);
    return response && response.status === 200 && response.text.trim() !== 'false';
  }

  /** Notes a default read that lacked something which an earlier response had shown or acknowledged. */
  missed(place: AnyPlace, what: string, response?: FleetAnswer): void {
    const served = response !== undefined && isOfGateway(response) ? ', in a response of a gateway' : '';
    this.wrong.push(`${place.name} missed ${what} at ${new Date().toISOString()}${served}`);
  }

  /**
   * Allows Consul's default reads to be stale within a second of these moments, in which Consul changed its leader. Its old leader serves
   * them until it notices, and its new one before it has applied the last writes.
   */
  allowElections(moments: readonly number[]): void {
    this.#elections.push(...moments);
    const isAllowed = (text: string): boolean =>
      this.isInElection(Date.parse(/ missed .* at (\S+)$/.exec(text)?.[1] ?? ''));
    this.wrong.push(...this.wrong.splice(0).filter((text) => !isAllowed(text)));
  }

  isInElection(ms: number): boolean {
    return this.#elections.some((moment) => Math.abs(ms - moment) < 1000);
  }

  failed(place: AnyPlace, why: string, beganMs = Date.now()): void {
    if (this.isHealthy(place)) this.failures.push({ place, why: why.trim(), beganMs, endedMs: Date.now() });
  }

  /** The lock counts as doubled if its two holders have overlapped for longer than they would with Consul. */
  overlapped(key: string, ms: number, withConsulMs: number): void {
    this.overlapMs = Math.max(this.overlapMs, ms);
    if (ms > withConsulMs && !this.doubledLocks.includes(key)) this.doubledLocks.push(key);
  }

  /** Runs `round` until the end, with a pause after each time. */
  repeat(pauseMs: number, round: () => Promise<void> | void): void {
    const loop = async (): Promise<void> => {
      while (!this.signal.aborted) {
        await round();
        await this.sleep(pauseMs);
      }
    };
    this.track(loop());
  }

  /** `stop` waits for this work. */
  track(work: Promise<void>): void {
    const tracked = work.finally(() => this.#running.delete(tracked));
    this.#running.add(tracked);
  }

  async stop(): Promise<void> {
    this.#over.abort();
    await Promise.all(this.#running);
  }
}
