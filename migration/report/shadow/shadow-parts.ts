import { randomBytes } from 'node:crypto';
import { isCompared, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { PartContext } from '../../ports/parts.ts';
import { gatewayNodePrefix, type NodeNames } from '../../consul/rules/gateway-names.ts';
import { ownNodes } from '../../consul/rules/gateway-nodes.ts';
import { Evidence } from '../evidence/evidence.ts';
import type { EvidencePart, Sampling } from '../evidence/snapshot.ts';
import { restartedMs, type WindowRestart } from '../evidence/window.ts';
import { answerIgnoreRules } from '../rules/ignore-rules.ts';
import { Redactor } from '../rules/redactor.ts';
import { CopyFacts } from '../subjects/copy-facts.ts';
import { SubjectCounter } from '../subjects/subject-counter.ts';
import { BothSides } from './answers/both-sides.ts';
import { openGatewayReader } from './answers/gateway-reader.ts';
import { isAsAtConsul } from './answers/as-at-consul.ts';
import type { AnswerComparison } from './answers/compare-answers.ts';
import type { Question } from './answers/question.ts';
import { openScanWait } from './scan-wait.ts';
import { Comparisons } from './comparisons.ts';
import { DifferenceWatch } from './difference-watch.ts';
import { DistinctReads } from './distinct-reads.ts';
import { FleetSecret } from './fleet-secret.ts';
import { ClientGuarantees } from './guarantees/client-guarantees.ts';
import { Intake, ruleOfRead } from './intake.ts';
import { shadowLimits } from './limits.ts';
import { AdaptiveRate } from './load/adaptive-rate.ts';
import { BackgroundQueue } from './load/background-queue.ts';
import { replicationFirst } from './load/replication-first.ts';
import { GatewayVersions } from './versions/gateway-versions.ts';
import { Arrivals } from './versions/arrivals.ts';
import { StaleReads } from './versions/stale-reads.ts';
import { isGatewayKey } from '../../consul/rules/gateway-keys.ts';
import { DnsReads } from './dns-reads.ts';
import { eventLoopLoad } from '../../ports/event-loop-load.ts';
import type { ShadowOptions } from './shadow-options.ts';

/** What changes while the parts run, and is read by several of them. */
interface ShadowState {
  /** Whether some rule is not `final`. */
  isMigrating: boolean;
  /** The times from which the evidence of a rule counts anew. */
  restarts: readonly Pick<WindowRestart, 'rule' | 'atMs'>[];
}

export type ShadowParts = Readonly<ReturnType<typeof openShadowParts>>;

type Counters = ReturnType<typeof openCounters>;
type Readers = ReturnType<typeof openReaders>;
type Versions = ReturnType<typeof openVersions>;

/** Makes the parts that compare reads and count the results, and connects them. None is started. */
export function openShadowParts(context: PartContext, options: ShadowOptions) {
  const { gateway, phases, settings } = context;
  const counters = openCounters(context, options, (...told) =>
    isAsAtConsul({ asked: readers.gatewayReader.asked, look, datacenter: gateway.datacenter }, ...told),
  );
  const { state, sampling, evidence, redactor, redaction } = counters;
  const readers = openReaders(context, options);
  const { queue, gatewayReader, gatewayNodes, untilScanned } = readers;
  const versions = openVersions(context, options, counters);
  const { gatewayVersions, arrivals, staleReads, ruleOf } = versions;
  const shared = { evidence, redactor, queue, clock: gateway.clock, gatewayVersions };
  const guarantees = new ClientGuarantees({
    ...shared,
    linearizablePercent: sampling.linearizablePercent,
    ruleOf,
  });
  const sides = openSides(context, counters, readers, versions);
  const { bothSides } = sides;
  const look: (question: Question) => Promise<AnswerComparison | undefined> = sides.look;
  const ownToken = (): string => context.consul?.token ?? '';
  const areClientsSlow = (): boolean => context.proxy?.clients.areSlow === true;
  const { percent, noisePercent, recheckDelaysMs } = sampling;
  const isStillCompared = (question: Question): boolean =>
    isCompared(ruleOfRead(phases, question)?.phase ?? 'final');
  const openRate = (): AdaptiveRate =>
    new AdaptiveRate(gateway.clock.monoMs, options.load ?? eventLoopLoad());
  const distinct = new DistinctReads(gateway, openRate(), () =>
    evidence.note(
      'Clients made more distinct requests than a gateway remembers: probes and coverage are of the latest.',
    ),
  );
  const watch = new DifferenceWatch({
    restartedMs: (rule) => restartedMs(state.restarts, rule),
    onFound: (question) => distinct.differed(question),
    ...shared,
    ownToken,
    look,
    isCompared: isStillCompared,
  });
  const comparisons =
    bothSides &&
    new Comparisons({
      ...shared,
      recheckDelaysMs,
      untilScanned,
      noisePercent,
      random: gateway.random,
      bothSides,
      watch,
      staleReads,
      onCompared: ({ at, question, from }) => distinct.compared(at, question, from),
      isCompared: isStillCompared,
    });
  const fleetSecret = new FleetSecret(gateway, redactor, () => evidence.setRedaction(redaction()));
  const intake = new Intake({
    ...shared,
    gateway,
    phases,
    share: { percent, isSet: settings.isSet('migration.shadow.percent') },
    gatewayNodes,
    guarantees,
    comparisons,
    arrivals,
    staleReads,
    areClientsSlow,
    distinct,
    rate: openRate(),
  });
  gateway.metrics.gauge('shadow.waiting', () => queue.waiting + intake.waiting);
  gateway.metrics.gauge('shadow.open', () => comparisons?.open ?? 0);
  const dnsReads = new DnsReads(context, { gatewayReader, intake });
  return {
    ...counters,
    ...readers,
    ...versions,
    guarantees,
    look,
    ownToken,
    areClientsSlow,
    distinct,
    watch,
    comparisons,
    fleetSecret,
    intake,
    dnsReads,
  };
}

/** The evidence of this gateway, and the counts by subject. */
function openCounters(
  { gateway, phases, settings }: PartContext,
  options: ShadowOptions,
  asAtConsul: ConstructorParameters<typeof SubjectCounter>[4],
) {
  const { clock } = gateway;
  const state: ShadowState = { isMigrating: false, restarts: [] };
  const sampling: Sampling = {
    percent: settings.shadowPercent,
    noisePercent: options.noisePercent ?? shadowLimits.noisePercent,
    linearizablePercent: options.linearizablePercent ?? shadowLimits.linearizablePercent,
    recheckDelaysMs: [...(options.recheckDelaysMs ?? shadowLimits.recheckDelaysMs)],
    concurrencyMax: shadowLimits.concurrencyMax,
    perSecondMax: settings.shadowRequestsPerSecondMax,
  };
  const redactor = new Redactor(
    options.reveal === true ? 'revealed' : 'redacted',
    'per-fleet',
    options.secret ?? randomBytes(32),
  );
  const redaction = (): EvidencePart['redaction'] => {
    const { mode, secretName, secretId } = redactor;
    return { mode, secretName, secretId };
  };
  const own = gateway.gateways().find(({ nodeId }) => nodeId === gateway.nodeId);
  const { version, sha256 } = answerIgnoreRules;
  const identity = {
    gateway: { id: gateway.nodeId, name: gateway.nodeName, region: own?.region ?? '' },
    rules: { version, sha256 },
    redaction: redaction(),
    sampling,
  };
  const evidence = new Evidence(identity, clock.fleetMs());
  const copy = new CopyFacts(gateway.view, phases);
  const subjects = new SubjectCounter(gateway, redactor, () => clock.fleetMs(), copy, asAtConsul);
  return { state, sampling, redactor, redaction, identity, evidence, copy, subjects };
}

/** The clients for both sides, and the queue that limits the requests to Consul. */
function openReaders(context: PartContext, options: ShadowOptions) {
  const { gateway, settings } = context;
  const { clock } = gateway;
  const queue = new BackgroundQueue({
    concurrencyMax: shadowLimits.concurrencyMax,
    perSecondMax: settings.shadowRequestsPerSecondMax,
    queueMax: shadowLimits.queueMax,
    monoMs: clock.monoMs,
    sleep: (ms, signal) => clock.sleep(ms, signal),
  });
  const consul = context.consul?.with({
    priority: 'background',
    signal: queue.signal,
    before: () => queue.untilAllowed(),
  });
  const lags = () => context.phases.rules.flatMap(({ of, prefix }) => options.lagOf?.(of, prefix) ?? []);
  const consulForSweep = () => {
    const untilReplicated = replicationFirst({
      clock,
      lags,
      lagMsMax: settings.lagMsMax,
      signal: queue.signal,
    });
    return consul?.with({ before: () => untilReplicated().then(() => queue.untilAllowed()) });
  };
  const untilScanned = openScanWait(context, queue.signal);
  const gatewayReader = openGatewayReader({
    gateway,
    routes: options.routes,
    context: options.routeContext,
  });
  /** The nodes of gateways and light agents, under their names at the gateways and their names at Consul. */
  const gatewayNodes = (): NodeNames => {
    const nodes = ownNodes(gateway);
    return {
      has: (name) =>
        nodes.has(name) ||
        (name.startsWith(gatewayNodePrefix) && nodes.has(name.slice(gatewayNodePrefix.length))),
    };
  };
  return { queue, consul, consulForSweep, untilScanned, gatewayReader, gatewayNodes };
}

/** Records when each change arrives at this gateway, which shows the reads that were stale. */
function openVersions(
  context: PartContext,
  options: ShadowOptions,
  { state, sampling, evidence, subjects }: Counters,
) {
  const { gateway, phases } = context;
  const { clock } = gateway;
  /** The rule of a key, or without a key that of the catalog. */
  const ruleOf = (key?: string): PhaseRule | undefined =>
    key === undefined ? phases.catalog : isGatewayKey(key) ? undefined : phases.ofKey(key);
  const gatewayVersions: GatewayVersions = new GatewayVersions({
    view: gateway.view,
    monoMs: clock.monoMs,
    isRecorded: (key) => state.isMigrating && sampling.percent > 0 && ruleOf(key) !== undefined,
    timeline: () => phases.source?.timeline,
    onArrival: (...committed) => arrivals.committed(...committed),
  });
  const arrivals = new Arrivals(context, {
    evidence,
    versions: gatewayVersions,
    lagOf: (of, prefix) => options.lagOf?.(of, prefix),
    onArrival: (afterMs) => subjects.arrived(afterMs),
  });
  const staleReads = new StaleReads(gateway, evidence);
  return { ruleOf, gatewayVersions, arrivals, staleReads };
}

/** `bothSides` compares a client's read. `look` compares a read that the gateway makes for itself, and counts nothing. */
function openSides(
  context: PartContext,
  { identity, evidence }: Counters,
  { queue, consul, gatewayReader, gatewayNodes }: Readers,
  { gatewayVersions }: Versions,
) {
  const { clock } = context.gateway;
  const openBothSides = (counting: Evidence): BothSides | undefined =>
    consul &&
    new BothSides({
      queue,
      clock,
      gatewayVersions,
      evidence: counting,
      consul,
      gatewayReader,
      gatewayNodes,
      callerOf: context.callerOf,
    });
  const bothSides = openBothSides(evidence);
  // What the gateway asks on its own behalf is counted where no report reads it.
  const uncounted = openBothSides(new Evidence(identity, clock.fleetMs()));
  const look = async (question: Question): Promise<AnswerComparison | undefined> =>
    (await uncounted?.look(question, { of: question.of, prefix: '', phase: 'shadow', endpoint: '' }))
      ?.verdict;
  return { bothSides, look };
}
