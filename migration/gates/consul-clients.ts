import { duration, plural } from '../../compat/text/format.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Phase } from '../../src/state/migration/phases.ts';
import { ask, askAll, failuresOf, liveGateways, repliesOf, serve, type ReplyOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { readAgents } from '../consul/read/inventory.ts';
import { agentSelfOf } from '../consul/rules/agent-settings.ts';
import { dnsKind, metricsIntervalMs, serverMetricsOf } from '../consul/rules/server-metrics.ts';
import type { GateFinding } from './gate.ts';
import type { ConsulContext, PartContext } from '../ports/parts.ts';
import { readUnswapped } from './left-behind.ts';

// Who still asks Consul after the catalog's cutover. From `final` on, those clients would get frozen answers, and then none.
//
// The copier reads the metrics of every server once in each of Consul's intervals. Every DNS query counts, since gateways send none.
// A read of discovery counts if a server has finished more of them than all gateways together can have sent.

export type ConsulClients = ReplyOf<typeof calls.consulClients>;

/** So long a client counts after it was last seen. */
const quietMs = 60_000;
/** How well the end of an interval is known: Consul's `Date` header has whole seconds, and calls between gateways take time. */
const marginMs = 2000;
const answerMsMax = 3000;
/** The list of members has 300 bytes for each host. */
const hostsEveryMs = 30_000;

/** Every gateway counts its own reads, and the copier samples Consul. */
export function openConsulClients(
  context: PartContext,
  reading: ConsulContext | undefined,
): Pick<Task, 'start' | 'stop'> {
  const { gateway, phases, copier, proxy } = context;
  const sampler = reading && new Sampler(reading);
  serve(gateway, calls.sentReads, ({ fromAgoMs, toAgoMs }) => proxy?.sent.between(fromAgoMs, toAgoMs) ?? {});
  serve(
    gateway,
    calls.consulClients,
    async () => (await sampler?.read()) ?? { seen: [], unseen: ['no gateway has migration.source'] },
  );

  let late = { count: 0, atMs: -Infinity };
  const isIn = (phase: Phase): boolean => copier.isHere && phases.catalog?.phase === phase;
  gateway.metrics.gauge('hosts.late', () => (isIn('cutover') ? late.count : 0));
  const round = async (): Promise<number> => {
    // It begins before the cutover, so that a `finish` right after it knows a whole minute.
    if (reading === undefined || !(isIn('local-reads') || isIn('cutover'))) return metricsIntervalMs / 2;
    await sampler?.sample();
    if (isIn('cutover') && gateway.clock.monoMs() - late.atMs >= hostsEveryMs) {
      const agents = await readUnswapped(reading, gateway.view);
      if (agents.ok) late = { count: agents.value.clients.length, atMs: gateway.clock.monoMs() };
    }
    return metricsIntervalMs / 10;
  };
  return new Task(gateway.clock, { round, retryMs: metricsIntervalMs });
}

/** One address of `migration.source`. Times are monotonic milliseconds. */
interface Server {
  readonly at: number;
  readonly address: string;
  /** Undefined: the address has not told yet which agent it is. */
  node?: string;
  /** When its next interval has ended. */
  dueMs: number;
  /** The beginning and the end of the intervals that were read without a gap. */
  read?: { readonly fromMs: number; readonly toMs: number };
  problem?: string | undefined;
}

class Sampler {
  readonly #context: ConsulContext;
  readonly #servers: readonly Server[];
  /** By server and kind of request: the last interval that had such requests. */
  readonly #seen = new Map<
    string,
    { readonly server: string; readonly kind: string; readonly count: number; readonly endMs: number }
  >();
  #sampling: Promise<unknown> | undefined;

  constructor(context: ConsulContext) {
    this.#context = context;
    this.#servers = context.proxy.addresses.map((address, at) => ({ at, address, dueMs: 0 }));
  }

  async read(): Promise<ConsulClients> {
    const { gateway, consul } = this.#context;
    const [agents] = await Promise.all([
      inTime(gateway.clock, answerMsMax, readAgents(consul)),
      this.sample(),
    ]);
    const unasked =
      agents?.ok === true
        ? agents.value.servers.filter((name) => !this.#servers.some(({ node }) => node === name))
        : [];
    const nowMs = gateway.clock.monoMs();
    const watchedMs = Math.min(
      ...this.#servers.map(({ read }) => (read === undefined ? Infinity : read.toMs - read.fromMs)),
    );
    return {
      seen: [...this.#seen.values()]
        .map(({ endMs, ...seen }) => ({ ...seen, agoMs: nowMs - endMs }))
        .filter(({ agoMs }) => agoMs < quietMs),
      unseen: [
        ...this.#servers.flatMap(({ address, problem }) =>
          problem === undefined ? [] : [`${address}: ${problem}`],
        ),
        ...(watchedMs < quietMs - metricsIntervalMs
          ? [
              `only the last ${duration(watchedMs)} were seen, so a client that asks less often may be missing`,
            ]
          : []),
        ...(unasked.length > 0
          ? [
              `no address of migration.source has responded as ${unasked.map((name) => JSON.stringify(name)).join(', ')}`,
            ]
          : []),
      ],
    };
  }

  /** Reads the intervals that have ended since the last call. */
  sample(): Promise<unknown> {
    const due = this.#servers.filter(({ dueMs }) => dueMs <= this.#context.gateway.clock.monoMs());
    const sampleOne = (server: Server): Promise<unknown> =>
      this.#sample(server).catch((error: unknown) => {
        server.problem = errorText(error);
        server.dueMs = this.#context.gateway.clock.monoMs() + metricsIntervalMs / 2;
      });
    return (this.#sampling ??= Promise.all(due.map(sampleOne)).finally(() => (this.#sampling = undefined)));
  }

  async #sample(server: Server): Promise<void> {
    const { gateway } = this.#context;
    const { monoMs } = gateway.clock;
    const node = server.node ?? agentSelfOf((await this.#get(server, '/v1/agent/self')).text)?.node;
    if (node !== undefined) server.node = node;
    const askedMs = monoMs();
    const { text, dateMs } = await this.#get(server, '/v1/agent/metrics');
    const metrics = serverMetricsOf(text);
    if (metrics === undefined || Number.isNaN(dateMs)) throw new Error('its metrics cannot be read');
    const startMs = askedMs - (dateMs - metrics.startMs);
    const endMs = Math.min(monoMs(), startMs + metricsIntervalMs + (monoMs() - askedMs));
    server.dueMs = Math.max(monoMs() + marginMs, startMs + 2 * metricsIntervalMs);

    const fromMs =
      server.read !== undefined && startMs - server.read.toMs < metricsIntervalMs / 2
        ? server.read.fromMs
        : startMs;
    server.read = { fromMs, toMs: endMs };
    const span = { fromAgoMs: monoMs() - startMs + marginMs, toAgoMs: monoMs() - endMs - marginMs };
    const answers = await askAll(gateway, liveGateways(gateway), calls.sentReads, span);
    const untold = failuresOf(answers).map(({ nodeName }) => nodeName);
    server.problem =
      untold.length === 0
        ? undefined
        : `only DNS was checked, because ${untold.join(', ')} did not count their own requests`;
    const name = node ?? server.address;
    for (const [kind, all] of metrics.requests) {
      const count = [...repliesOf(answers).values()].reduce((left, sent) => left - (sent[kind] ?? 0), all);
      if (count > 0 && (kind === dnsKind || untold.length === 0))
        this.#seen.set(`${name} ${kind}`, { server: name, kind, count, endMs });
    }
  }

  async #get({ at }: Server, path: string): Promise<{ readonly text: string; readonly dateMs: number }> {
    const { gateway, consul } = this.#context;
    const over = new AbortController();
    const asked = consul.with({ priority: 'step' }).ask({ method: 'GET', path, at, signal: over.signal });
    const answer = await inTime(gateway.clock, answerMsMax, asked);
    over.abort();
    if (answer?.kind !== 'answer') throw new Error(`it does not respond (${answer?.why ?? 'timeout'})`);
    if (answer.status === 403) throw new Error('the migration token lacks agent:read');
    if (answer.status !== 200) throw new Error(`it responds ${answer.status}`);
    return { text: answer.body.toString(), dateMs: Date.parse(answer.header('date') ?? '') };
  }
}

/** Never rejects. */
export async function askConsulClients({ gateway, copier }: PartContext): Promise<ConsulClients> {
  return ask(gateway, copier.nodeName ?? gateway.nodeName, calls.consulClients, {}).catch(
    (error: unknown) => ({ seen: [], unseen: [errorText(error)] }),
  );
}

/** `nowMs`: the fleet's time. What cannot be read only warns, because `final` must be possible after Consul has died. */
export function judgeConsulClients({ seen, unseen }: ConsulClients, nowMs: number): GateFinding {
  if (seen.length === 0) {
    const found =
      unseen.length === 0
        ? "Consul's servers have had no DNS queries or reads of discovery lately"
        : `who still asks Consul could not be checked in full: ${unseen.join('; ')}`;
    const detail = `${found}. Idle blocking queries and readers of keys cannot be seen: point them at a gateway before you turn Consul off`;
    return { state: 'green', warns: true, namesCatalog: true, detail };
  }
  const requests = seen.map(
    ({ server, kind, count }) =>
      `${JSON.stringify(server)} answered ${kind === dnsKind ? plural(count, 'DNS query', 'DNS queries') : `${plural(count, 'request')} for ${kind}`}`,
  );
  const lastAgoMs = Math.min(...seen.map(({ agoMs }) => agoMs));
  const hasStopped = lastAgoMs > metricsIntervalMs + 2 * marginMs;
  return {
    state: 'red',
    namesCatalog: true,
    detail:
      `clients still ask Consul's servers: within ten seconds ${requests.join(', ')}. From final on they would get frozen answers. Point the ` +
      `${seen.some(({ kind }) => kind === dnsKind) ? 'name servers that forward to Consul, and ' : ''}proxies and monitors that read there at the gateways. The gate clears after a quiet minute`,
    ...(hasStopped && { passesAtMs: nowMs + quietMs - lastAgoMs }),
  };
}
