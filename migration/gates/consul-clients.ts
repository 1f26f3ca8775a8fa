import { duration, plural } from '../../compat/text/format.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Phase } from '../../src/state/migration/phases.ts';
import { ask, askAll, failuresOf, liveGateways, repliesOf, serve, type ReplyOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { readAgents } from '../consul/read/inventory.ts';
import { agentSelfOf, type AgentSelf } from '../consul/rules/agent-settings.ts';
import {
  dnsKind,
  filteredMetrics,
  metricsIntervalMs,
  serverMetricsOf,
} from '../consul/rules/server-metrics.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog, type Mark } from '../ports/naming.ts';
import type { ConsulContext, PartContext } from '../ports/parts.ts';
import { readUnswapped } from './left-behind.ts';
import { nsPerMs, parseGoDuration } from '../../compat/wire/go-duration.ts';
import { clockText, iso } from '../report/number-text.ts';
import { phaseRules } from '../../src/state/migration/rules.ts';

// Who still asks Consul after the catalog's cutover. From `final` on, those clients would get frozen responses, and then none.
//
// The copier reads the metrics of every server once in each of Consul's intervals. Every DNS query counts, since gateways send none.
// A read of discovery counts if a server has finished more of them than all gateways together can have sent.
// The other gateways read the servers that the copier cannot reach, such as one on their own localhost. They also keep what the
// copier has seen, so that its restart forgets no client.

export type ConsulClients = ReplyOf<typeof calls.consulClients>;

type Seen = ConsulClients['seen'][number];

/** How long a name server counts after it was last seen. */
const quietMs = 60_000;
/** How well the end of an interval is known: Consul's `Date` header has whole seconds, and calls between gateways take time. */
const marginMs = 2000;
const answerMsMax = 3000;
/** The list of members has 300 bytes for each host. */
const hostsEveryMs = 30_000;

/** Every gateway counts its own reads, and samples Consul if it has `migration.source`. */
export function openConsulClients(
  context: PartContext,
  reading: ConsulContext | undefined,
): Pick<Task, 'start' | 'stop'> {
  const { gateway, phases, copier, proxy } = context;
  const sampler = reading && new Sampler(reading);
  // A gateway that restarts during a migration has lost the counts of its last process.
  const countsFromMs = phaseRules(gateway.view).length > 0 ? gateway.clock.monoMs() : -Infinity;
  serve(gateway, calls.sentReads, ({ fromAgoMs, toAgoMs, took }) => {
    if (gateway.clock.monoMs() - fromAgoMs < countsFromMs) throw new Error('it has just restarted');
    return proxy?.sent.between(fromAgoMs, toAgoMs, took) ?? {};
  });
  serve(
    gateway,
    calls.consulClients,
    async () => (await sampler?.read()) ?? { seen: [], watched: [], unseen: [] },
  );

  let late = { count: 0, atMs: -Infinity };
  const isIn = (phase: Phase): boolean => phases.catalog?.phase === phase;
  gateway.metrics.gauge('hosts.late', () => (copier.isThisGateway && isIn('cutover') ? late.count : 0));
  const round = async (): Promise<number> => {
    // It begins before the cutover, so that a `finish` right after it knows a whole minute.
    if (reading === undefined || !(isIn('local-reads') || isIn('cutover'))) return metricsIntervalMs / 2;
    await sampler?.followCopier();
    await sampler?.sample();
    if (copier.isThisGateway && isIn('cutover') && gateway.clock.monoMs() - late.atMs >= hostsEveryMs) {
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
  self?: AgentSelf | undefined;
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
  readonly #seen = new Map<string, Omit<Seen, 'agoMs'> & { readonly endMs: number }>();
  #ofCopier = { watched: [] as readonly string[], atMs: -Infinity };
  #sampling: Promise<unknown> | undefined;

  constructor(context: ConsulContext) {
    this.#context = context;
    this.#servers = context.proxy.addresses.map((address, at) => ({ at, address, dueMs: 0 }));
  }

  get #own(): readonly Server[] {
    const { isThisGateway } = this.#context.copier;
    return this.#servers.filter(
      ({ self }) => isThisGateway || !this.#ofCopier.watched.includes(self?.node ?? ''),
    );
  }

  async read(): Promise<ConsulClients> {
    await this.sample();
    const nowMs = this.#context.gateway.clock.monoMs();
    const watchedMs = Math.min(
      ...this.#own.map(({ read }) => (read === undefined ? Infinity : read.toMs - read.fromMs)),
    );
    return {
      seen: [...this.#seen.values()]
        .map(({ endMs, ...seen }) => ({ ...seen, agoMs: nowMs - endMs }))
        .filter(({ agoMs, keptMs }) => agoMs < keptMs),
      watched: this.#own.flatMap(({ self }) => self?.node ?? []),
      unseen: [
        ...this.#own.flatMap(({ address, problem }) =>
          problem === undefined ? [] : [`${address}: ${problem}`],
        ),
        ...this.#own.flatMap(({ self }) => (self && filteredText(self)) ?? []),
        ...(watchedMs < quietMs - metricsIntervalMs
          ? [
              `only the last ${duration(watchedMs)} were seen, so a client that asks less often may be missing`,
            ]
          : []),
      ],
    };
  }

  /** Learns what the copier has seen, and which servers it reads. */
  async followCopier(): Promise<void> {
    const { gateway, copier } = this.#context;
    const atMs = gateway.clock.monoMs();
    if (
      copier.isThisGateway ||
      copier.nodeName === undefined ||
      atMs - this.#ofCopier.atMs < metricsIntervalMs
    )
      return;
    const told = await inTime(
      gateway.clock,
      answerMsMax,
      ask(gateway, copier.nodeName, calls.consulClients, {}).catch(() => undefined),
    );
    this.#ofCopier = { watched: told?.watched ?? [], atMs };
    for (const { agoMs, ...seen } of told?.seen ?? []) this.#saw(seen, atMs - agoMs);
  }

  #saw(seen: Omit<Seen, 'agoMs'>, endMs: number): void {
    const id = idOf(seen);
    if (endMs > (this.#seen.get(id)?.endMs ?? -Infinity)) this.#seen.set(id, { ...seen, endMs });
  }

  /** Reads the intervals that have ended since the last call. */
  sample(): Promise<unknown> {
    const due = this.#own.filter(({ dueMs }) => dueMs <= this.#context.gateway.clock.monoMs());
    const sampleOne = (server: Server): Promise<unknown> =>
      this.#sample(server).catch((error: unknown) => {
        server.self = undefined;
        server.problem = errorText(error);
        server.dueMs = this.#context.gateway.clock.monoMs() + metricsIntervalMs / 2;
      });
    return (this.#sampling ??= Promise.all(due.map(sampleOne)).finally(() => (this.#sampling = undefined)));
  }

  async #sample(server: Server): Promise<void> {
    const { gateway } = this.#context;
    const { monoMs } = gateway.clock;
    const self = (server.self = agentSelfOf((await this.#get(server, '/v1/agent/self')).text));
    const askedMs = monoMs();
    // Behind its gateway, a swapped server has no clients but its own watches.
    if (['swapped', 'final'].includes(this.#context.settings.server?.state ?? '')) {
      [server.problem, server.dueMs] = [undefined, askedMs + metricsIntervalMs];
      return;
    }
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
    const answers = await askAll(gateway, liveGateways(gateway), calls.sentReads, {
      ...span,
      took: Object.fromEntries(metrics.requests),
    });
    const untold = failuresOf(answers).map(({ nodeName }) => nodeName);
    server.problem =
      untold.length === 0
        ? undefined
        : `only DNS was checked, because ${untold.join(', ')} did not count their own requests`;
    const name = self?.node ?? server.address;
    for (const [kind, { count: all }] of metrics.requests) {
      const count = [...repliesOf(answers).values()].reduce((left, sent) => left - (sent[kind] ?? 0), all);
      if (count > 0 && (kind === dnsKind || untold.length === 0))
        this.#saw({ server: name, kind, count, keptMs: kind === dnsKind ? quietMs : watcherMs(self) }, endMs);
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

function idOf({ server, kind }: Pick<Seen, 'server' | 'kind'>): string {
  return `${server} ${kind}`;
}

/** How long a watcher can stay unseen. Consul counts its query at the end, and adds up to a sixteenth to the wait. */
function watcherMs(self: AgentSelf | undefined): number {
  const wait = parseGoDuration(String(self?.fields('MaxQueryTime')));
  const waitMs = wait.ok ? wait.value / nsPerMs : 600_000;
  return Math.max(quietMs, (waitMs * 17) / 16 + metricsIntervalMs + marginMs);
}

function filteredText({ node, fields }: AgentSelf): string | undefined {
  const names = filteredMetrics(fields).map((name) => `+${name}`);
  if (names.length === 0) return undefined;
  return `${JSON.stringify(node)} filters its metrics, which hides its clients: add ${names.join(', ')} to its telemetry.prefix_filter, and restart it`;
}

/** What all gateways have seen. Never rejects. */
export async function askConsulClients(
  { gateway, consul }: PartContext,
  without: readonly string[],
): Promise<ConsulClients> {
  const asked = liveGateways(gateway).filter(({ nodeName }) => !without.includes(nodeName));
  const [answers, agents] = await Promise.all([
    askAll(gateway, asked, calls.consulClients, {}),
    consul && inTime(gateway.clock, answerMsMax, readAgents(consul)),
  ]);
  const told = [...repliesOf(answers).values()];
  const watched = told.flatMap((each) => each.watched);
  const oldestFirst = told.flatMap(({ seen }) => seen).toSorted((a, b) => b.agoMs - a.agoMs);
  const unasked =
    agents?.ok === true
      ? agents.value.servers.filter((name) => !watched.includes(name)).map((name) => JSON.stringify(name))
      : [];
  const unseen = [
    ...told.flatMap((each) => each.unseen),
    ...failuresOf(answers).map(({ why }) => why),
    ...(agents?.ok === true ? [] : ["Consul's servers could not be listed"]),
    ...(unasked.length > 0
      ? [`no address of any gateway's migration.source has responded as ${unasked.join(', ')}`]
      : []),
  ];
  return {
    seen: [...new Map(oldestFirst.map((each) => [idOf(each), each])).values()],
    watched,
    unseen: [...new Set(unseen)],
  };
}

/** `nowMs`: the fleet's time. What cannot be read only warns, because `final` must be possible after Consul has died. */
export function judgeConsulClients({ seen, unseen }: ConsulClients, nowMs: number): GateFinding {
  if (seen.length === 0) {
    const found = (mark: Mark): string =>
      unseen.length === 0
        ? "Consul's servers have had no DNS queries or reads of discovery lately"
        : `who still asks Consul could not be checked in full: ${mark(unseen.join('; '))}`;
    const text = (mark: Mark): string =>
      `${found(mark)}. Idle blocking queries and readers of keys cannot be seen: point them at a gateway before you turn Consul off`;
    return { state: 'green', warns: true, ...namingCatalog(text) };
  }
  const requests = (mark: Mark): readonly string[] =>
    seen.map(
      ({ server, kind, count }) =>
        `${mark(JSON.stringify(server))} answered ${kind === dnsKind ? plural(count, 'DNS query', 'DNS queries') : `${plural(count, 'request')} for ${kind}`}`,
    );
  const lastAgoMs = Math.min(...seen.map(({ agoMs }) => agoMs));
  const passesAtMs = nowMs + Math.max(...seen.map(({ keptMs, agoMs }) => keptMs - agoMs));
  const why = seen.every(({ kind }) => kind === dnsKind)
    ? 'after a quiet minute'
    : "because a watcher may be silent for Consul's max_query_time";
  const hasStopped = lastAgoMs > metricsIntervalMs + 2 * marginMs;
  return {
    state: 'red',
    ...namingCatalog(
      (mark) =>
        `clients still ask Consul's servers: within ten seconds ${requests(mark).join(', ')}. From final on they would get frozen answers. Point the ` +
        `${seen.some(({ kind }) => kind === dnsKind) ? 'name servers that forward to Consul, and ' : ''}proxies and monitors that read there at the gateways. If none asks again, the gate clears at ${clockText(iso(passesAtMs), iso(nowMs))}, ${why}`,
    ),
    ...(hasStopped && { passesAtMs, isWaiting: true }),
  };
}
