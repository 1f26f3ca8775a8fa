import type { MigrationAnswer } from '../../../compat/routes/grapevine/migration-port.ts';
import { isRehearsalRule, type MigrationKind, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import type { EvidenceSnapshot } from '../../measure/evidence/snapshot.ts';
import type { Report } from '../../measure/report/model.ts';
import type { RunFacts } from '../../measure/report/run-facts.ts';
import { buildReport } from '../../measure/report/build.ts';
import { evaluateGates } from '../../measure/report/gates.ts';
import { defaultThresholds, type Thresholds } from '../../measure/report/thresholds.ts';
import type { Shadow } from '../../measure/shadow/shadow.ts';
import type { MigrationPart, PartContext } from '../../ports/parts.ts';
import type { ConsulReader } from '../../source/read/consul-reader.ts';
import type { Peers } from '../fleet/peers.ts';
import type { Gate } from '../steps/gates.ts';
import { ChangedSinceSweep, ofThisHistory } from './changed-since-sweep.ts';
import { LagSamples } from './lag-samples.ts';
import { openReportFacts, operationsOf, type ReportFactParts } from './report-facts.ts';

export interface FleetReportParts extends Omit<ReportFactParts, 'lags'> {
  readonly shadow: Shadow;
  readonly peers: Peers;
  readonly zones: () => Zones;
  /** Undefined: this gateway has no source. */
  readonly reader: Pick<ConsulReader, 'self'> | undefined;
}

/** One rule that a report is about. */
interface Scope {
  readonly of: MigrationKind;
  readonly prefix: string;
}

/** Makes the report on a migration as it stands, from what all gateways know. */
export interface FleetReport extends MigrationPart {
  /** The evidence of all gateways, without sweeps of an earlier history of the source. */
  gathered(): Promise<EvidenceSnapshot>;
  /** Answers an operator with the report, or with its samples as one JSON object a line. */
  answer(what: 'report' | 'samples', query: Readonly<Record<string, string>>): Promise<MigrationAnswer>;
  /** The gates of the report about a cutover of a rule. */
  gates(of: MigrationKind, prefix: string): Promise<readonly Gate[]>;
}

/** Gates of a report that a step has itself, with the values of the moment. */
const gatesOfSteps = new Set(['rehearsed', 'held-locks', 'repair-queue']);
/** Gates that are about keys, and off in a report on the catalog. */
const withoutKeyGates = {
  violationsMax: null,
  stalenessP99MsMax: null,
  bypassWritesMax: null,
  heldLocksMax: null,
  repairQueueMax: null,
  repairOldestMsMax: null,
} as const;
/** How often the source is asked which node and version it is, and how long a report waits for that. */
const selfEveryMs = 60_000;
const selfMsMax = 1000;
const lagEveryMs = 1000;

export function openFleetReport(context: PartContext, parts: FleetReportParts): FleetReport {
  const { gateway, phases, settings, copier } = context;
  const lags = new LagSamples();
  const gatherFacts = openReportFacts(context, { ...parts, lags });
  const changed = new ChangedSinceSweep({
    view: gateway.view,
    zones: parts.zones,
    monoMs: gateway.monoMs,
    ruleOf: (key) => phases.ofKey(key),
    turn: () => new Promise((resolve) => setImmediate(resolve)),
  });
  let timer: NodeJS.Timeout | undefined;

  /** As the source last answered: a report needs no source that answers now. */
  let self: { readonly nodeName: string; readonly version: string } | undefined;
  let selfDueMs = 0;
  const sourceSelf = async (): Promise<typeof self> => {
    if (parts.reader === undefined || gateway.monoMs() < selfDueMs) return self;
    selfDueMs = gateway.monoMs() + selfEveryMs;
    const asked = parts.reader.self().then((answer) => (self = answer));
    await Promise.race([asked.catch(() => undefined), gateway.clock.sleep(selfMsMax)]);
    return self;
  };

  const gathered = async (): Promise<EvidenceSnapshot> =>
    ofThisHistory(gateway.view, await parts.shadow.gatherEvidence(), phases.source?.timeline ?? 0);

  /** `scope`: of one rule alone. */
  const report = async (scope?: Scope): Promise<Report> => {
    const [evidence, told] = await Promise.all([
      gathered(),
      gatherFacts(scope?.prefix ?? ''),
      parts.peers.ask(),
    ]);
    const rules = phases.rules.filter((rule) => !isRehearsalRule(rule));
    const changedSinceSweep = await changed.count(
      evidence,
      rules.filter((rule) => scope === undefined || isRule(rule, scope)),
    );
    const source = await sourceSelf();
    const atMs = gateway.clock.now();
    const facts: RunFacts = {
      id: `${gateway.nodeName}-${atMs}`,
      atMs,
      toolVersion: parts.version,
      source: {
        address: settings.source?.addresses.join(' ') ?? 'none',
        datacenter: phases.source?.id.replace(/-[0-9a-f]{16}$/, '') ?? '',
        node: source?.nodeName ?? '',
        version: source?.version ?? '',
      },
      target: {
        address: '',
        datacenter: gateway.datacenter,
        node: gateway.nodeName,
        version: parts.version,
      },
      sourceId: phases.source?.id ?? '',
      timeline: phases.source?.timeline ?? 0,
      rules: rules.map(({ of, prefix, phase, step, term, sinceMs, reason }) => ({
        of,
        prefix,
        phase,
        step,
        term,
        sinceMs,
        reason,
      })),
      ...(scope === undefined ? {} : { scope }),
      gateways: gateway.gateways().map(({ nodeId, nodeName, region, alive }) => ({
        id: nodeId,
        name: nodeName,
        region,
        alive,
        version: told.get(nodeName)?.version ?? '',
      })),
      clockSkewMsMax: null,
      overrides: overridesOf(context),
      operations: { ...operationsOf(phases.rules, parts.peers, [...told.values()]), changedSinceSweep },
      marks: [],
      notes: [],
    };
    const limits: Thresholds = {
      ...defaultThresholds,
      gate: {
        ...defaultThresholds.gate,
        windowMsMin: settings.reportWindowMs,
        ...(scope?.of === 'catalog' ? withoutKeyGates : {}),
      },
    };
    const made = buildReport(evidence, facts, limits);
    return { ...made, gate: evaluateGates(made, limits, atMs) };
  };

  return {
    gathered,
    answer: async (what, query) => {
      const prefix = query['prefix'];
      const of = query['kind'] === 'catalog' ? 'catalog' : 'kv';
      const scope = prefix === undefined ? undefined : ({ of, prefix } as const);
      if (scope !== undefined && !phases.rules.some((rule) => isRule(rule, scope))) {
        return { status: 404, body: `there is no rule of ${JSON.stringify(prefix)}` };
      }
      const made = await report(scope);
      if (what === 'report') return { status: 200, body: made };
      const { samplesText } = await import('../../measure/report/samples.ts');
      return { status: 200, body: samplesText(made) };
    },
    gates: async (of, prefix) =>
      (await report({ of, prefix })).gate
        ?.filter(({ name, state }) => state !== 'off' && !gatesOfSteps.has(name))
        .map(({ name, state, observed, limit, why }) => ({
          name: `report-${name}`,
          state: state === 'green' ? 'green' : state === 'red' ? 'red' : 'unknown',
          detail: `${observed} (wanted: ${limit})${why === '' ? '' : `: ${why}`}`,
        })) ?? [],
    start: () => {
      timer = setInterval(() => {
        if (!copier.isHere || parts.tail === undefined) return;
        for (const { of, prefix } of phases.rules) {
          const lagMs = parts.tail.progress(of, prefix)?.lagMs;
          if (lagMs !== undefined && Number.isFinite(lagMs)) lags.add(gateway.monoMs(), lagMs);
        }
      }, lagEveryMs);
      timer.unref();
    },
    stop: () => {
      clearInterval(timer);
      return Promise.resolve();
    },
    status: () => ({ lagP99Ms: lags.p99Ms() }),
  };
}

function isRule(rule: PhaseRule, scope: Scope): boolean {
  return rule.of === scope.of && rule.prefix === scope.prefix;
}

/** Every gate that an operator passed over, in whatever step of a rule that is still there. */
function overridesOf({ phases, gateway }: PartContext): RunFacts['overrides'] {
  const names = new Map(gateway.gateways().map(({ nodeId, nodeName }) => [nodeId, nodeName]));
  return phases.rules.flatMap((rule) =>
    [rule, ...rule.history]
      .filter(({ overridden }) => overridden.length > 0)
      .map(({ phase, sinceMs, byNode, reason, overridden }) => ({
        of: rule.of,
        prefix: rule.prefix,
        phase,
        atMs: sinceMs,
        reason,
        gates: overridden,
        by: names.get(byNode) ?? byNode,
      })),
  );
}
