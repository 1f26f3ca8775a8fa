// What operators ask and command, below `/v1/grapevine/migration/`.
//
// Promise: any gateway accepts any command.
//
// Mechanism: the gateway validates the body, and forwards the request to the gateway that is responsible: the owner of the
// prefix's zone for a step, or the copier for anything that reads all of Consul. The response is filtered by the caller's token
// (acl/shown-to.ts).
//
// Rules:
// O1. A request is forwarded at most once.
// O2. A request is repeated only if the receiver has reported that it did nothing.

import type { z } from 'zod';
import { unrestricted, type Caller } from '../../compat/acl/access-control.ts';
import type {
  MigrationAnswer,
  MigrationCommand,
  MigrationPort,
  MigrationQuestion,
} from '../../compat/routes/grapevine/migration-port.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { authorityOf, rehearsalPrefix } from '../../src/state/migration/phases.ts';
import { aclPauseRequest } from '../acl/acl-pause.ts';
import { compareSettings } from '../fleet/fleet-settings.ts';
import { groupHeads } from '../ports/leadership.ts';
import { hasConsul, type PartContext, type ConsulContext } from '../ports/parts.ts';
import { keyTarget } from '../consul/rules/write-target.ts';
import { lacksForKeys, shownTo } from '../acl/shown-to.ts';
import type { TakeOverCheck } from '../gates/take-over-check.ts';
import type { CopyingPause } from '../fleet/copying-pause.ts';
import type { PanickedRules } from '../fleet/panicked-rules.ts';
import type { ReplicaPhases } from '../fleet/replica-phases.ts';
import { ownGateFacts } from '../gates/gate-facts.ts';
import { stepRequest } from '../steps/step-request.ts';
import type { FleetReport } from './report/fleet-report.ts';
import { withDatacenters } from './datacenter-rows.ts';
import { isOver } from '../ports/is-over.ts';
import { hostOrder, readHostFacts, type HostFacts } from './host-facts.ts';
import { openFleetStatus, type FleetStatusParts } from './fleet-status.ts';
import { GateOverview } from '../gates/gate-overview.ts';
import {
  acceptSourceRequest,
  breakerRequest,
  keepHereRequest,
  panicRequest,
  pauseRequest,
  probeRequest,
  rehearseRequest,
  repairRequest,
  restartRequest,
  resumeRequest,
  schemaProblem,
  verifyRequest,
} from './request-bodies.ts';
import { panic, panicLocally } from './panic.ts';
import { planMigration, type Plan, type PlanProgress, withMissingSettings } from './plan.ts';
import { showRules } from './report/rule-metrics.ts';
import { rehearse } from './rehearse.ts';
import { verify, type SweepRule } from './report/verify.ts';
import { ask, askAll, liveGateways, repliesOf, serve, type ReplyOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { openHostCounts } from './hosts.ts';

export interface OperatorPortParts extends FleetStatusParts {
  readonly phases: ReplicaPhases;
  readonly panicked: PanickedRules;
  readonly pause: CopyingPause;
  /** Takes another cluster that responds at Consul's address as the Consul to migrate. False: none does. */
  readonly acceptSource: () => boolean;
  readonly checkTakeOver: (context: ConsulContext) => Promise<TakeOverCheck>;
  readonly report: FleetReport;
  readonly sweep: SweepRule;
}

type Query = Readonly<Record<string, string>>;

interface Asked {
  readonly body: unknown;
  /** Another gateway has forwarded the request to this one. */
  readonly isForwarded: boolean;
}

/** What came of a command or a question. */
type Outcome = ReplyOf<typeof calls.operatorRequest>;

const noSource: MigrationAnswer = {
  status: 409,
  isPassing: true,
  body: 'no live gateway has migration.source',
};
const noOwner: Outcome = {
  status: 409,
  isMisdirected: true,
  isPassing: true,
  body: 'the gateway that owns the zone of this prefix is no member, or its group has no leader: see "grapevine status"',
};
const contestedShown = 1000;

const done = (body: unknown = {}): MigrationAnswer => ({ status: 200, body });

/** What operators ask and order, over HTTP and through other gateways. */
export function openOperatorPort(context: PartContext, parts: OperatorPortParts): MigrationPort {
  const { gateway, copier } = context;
  const { phases, coordinator, replication, reverse, report, requests } = parts;
  const overview = new GateOverview(context, parts, () => report.gathered());
  const state = { hosts: openHostCounts(context), gates: () => overview.read() };
  const fleetStatus = openFleetStatus(context, parts, state.hosts);
  showRules(context, parts, () => overview.read());

  /** The gateway that reads Consul for this gateway. */
  const readerName = (): string | undefined => (hasConsul(context) ? gateway.nodeName : copier.nodeName);
  const withConsul =
    (work: (context: ConsulContext) => Promise<unknown>) => async (): Promise<MigrationAnswer> =>
      hasConsul(context) ? done(await work(context)) : noSource;

  /** Runs a request at the named gateway. `here` runs it at this gateway. */
  const doAt = async (
    nodeName: string | undefined,
    what: MigrationCommand | MigrationQuestion,
    { body, isForwarded }: Asked,
    here: () => Promise<MigrationAnswer>,
  ): Promise<Outcome> => {
    if (nodeName === undefined) return noSource;
    if (nodeName === gateway.nodeName) return here();
    if (isForwarded) {
      // A request is forwarded only once, because two gateways may each consider the other responsible (rule O1). Any gateway
      // with `migration.source` may serve a request that only reads.
      if (hasConsul(context) && (what === 'plan' || what === 'verify')) return here();
      return {
        status: 409,
        body: `${nodeName} has taken over this task: try again`,
        isMisdirected: true,
        isPassing: true,
      };
    }
    try {
      return await ask(gateway, nodeName, calls.operatorRequest, { what, body });
    } catch (error) {
      return { status: 500, body: errorText(error) };
    }
  };
  /**
   * As `doAt`, at the owner of a prefix. During an election the request is repeated, which is safe because it had no effect (rule
   * O2).
   */
  const atOwner = async (
    prefix: string,
    what: MigrationCommand | MigrationQuestion,
    asked: Asked,
    here: () => Promise<MigrationAnswer>,
    dueMs = gateway.clock.monoMs() + gateway.groupWaits().ownerWaitMs,
  ): Promise<Outcome> => {
    const id = gateway.ownerOf(prefix);
    const owner = gateway.gateways().find(({ nodeId }) => nodeId === id)?.nodeName;
    const answer = owner === undefined ? noOwner : await doAt(owner, what, asked, here);
    if (answer.isMisdirected !== true || asked.isForwarded || gateway.clock.monoMs() >= dueMs) return answer;
    await gateway.clock.sleep(100);
    return atOwner(prefix, what, asked, here, dueMs);
  };

  const setPause = async (reason: string | null): Promise<MigrationAnswer> => {
    const copierName = copier.nodeName;
    if (copierName === undefined) return noSource;
    const untold = await parts.pause.set(reason);
    return untold.includes(copierName)
      ? { status: 500, body: `${copierName}, which replicates from Consul, could not be notified: try again` }
      : done();
  };

  const commands: Readonly<Record<MigrationCommand, (asked: Asked) => Promise<MigrationAnswer>>> = {
    step: checked(stepRequest, (request, asked) =>
      atOwner(request.prefix, 'step', asked, async () => {
        const result = await coordinator.step(request);
        return 'refused' in result
          ? { status: result.status, body: result.refused, isPassing: result.isPassing === true }
          : done(result);
      }),
    ),
    panic: checked(panicRequest, (request) => panic(gateway, phases, parts.panicked, request)),
    pause: checked(pauseRequest, ({ reason }) => setPause(reason)),
    resume: checked(resumeRequest, () => setPause(null)),
    'accept-source': checked(acceptSourceRequest, ({ reason }, asked) =>
      doAt(copier.nodeName, 'accept-source', asked, async () => {
        if (!parts.acceptSource())
          return { status: 404, body: "no other cluster responds at Consul's address" };
        gateway.log.warn({ reason }, 'another cluster was accepted as the Consul to migrate');
        return done();
      }),
    ),
    breaker: checked(breakerRequest, ({ prefix, allow }, asked) =>
      doAt(copier.nodeName, 'breaker', asked, async () =>
        replication?.answerBreaker(prefix, allow) === false
          ? { status: 404, body: 'no deletes wait for an answer under this prefix' }
          : done(),
      ),
    ),
    verify: checked(verifyRequest, async (request, asked) => {
      if (request.kind === 'catalog' && request.prefix !== '')
        return { status: 400, body: 'the catalog has one rule, and its prefix is empty' };
      return doAt(
        copier.nodeName,
        'verify',
        asked,
        withConsul(() => verify(context, parts.sweep, request)),
      );
    }),
    repair: checked(repairRequest, async ({ keys }) => {
      const copied = keys.filter((key) => {
        const rule = phases.ofKey(key);
        return rule !== undefined && rule.phase !== 'passthrough' && authorityOf(rule.phase) === 'source';
      });
      requests.intents.addRepairs(copied.map(keyTarget), 'asked');
      return done({ queued: copied.length, passedOver: keys.length - copied.length });
    }),
    rehearse: checked(rehearseRequest, (_, asked) =>
      atOwner(
        rehearsalPrefix,
        'rehearse',
        asked,
        withConsul((own) => rehearse(own, parts)),
      ),
    ),
    host: checked(hostOrder, async (request, asked) =>
      // Servers that were added after the migration have no `migration.source`.
      readerName() === undefined && isOver(context.phases)
        ? done({ node: request.node, phase: 'final', consul: null } satisfies HostFacts)
        : doAt(
            readerName(),
            'host',
            asked,
            withConsul((own) => readHostFacts(own, request)),
          ),
    ),
    'acl-pause': checked(aclPauseRequest, (request) => requests.acls.pause.execute(request)),
    'report-restart': checked(restartRequest, (request) => report.restart(request)),
    'report-probe': checked(probeRequest, (request) => report.probe(request)),
    'quarantine-drop': checked(keepHereRequest, ({ keys, fromConsul }, asked) =>
      atOwner(keys[0] ?? '', 'quarantine-drop', asked, async () => {
        await reverse.keep(keys, fromConsul === true ? 'consul' : 'here');
        return done({ keys: keys.length });
      }),
    ),
  };

  /** Endpoints that clients of all gateways used and that the gateways refuse, with how often. */
  const unsupportedEndpoints = async (): Promise<Readonly<Record<string, number>>> => {
    const sums: Record<string, number> = {};
    const answers = await askAll(gateway, liveGateways(gateway), calls.usedEndpoints, {});
    for (const counts of repliesOf(answers).values()) {
      for (const [path, count] of Object.entries(counts)) sums[path] = (sums[path] ?? 0) + count;
    }
    return sums;
  };

  const endpointHosts = async (): Promise<Plan['refusedEndpointHosts']> => {
    const all: Record<string, readonly string[]> = {};
    const answers = await askAll(gateway, liveGateways(gateway), calls.endpointHosts, {});
    for (const [path, hosts] of [...repliesOf(answers).values()].flatMap((each) => Object.entries(each)))
      all[path] = [...new Set([...(all[path] ?? []), ...hosts])].toSorted();
    return all;
  };

  let planned: PlanProgress | undefined;
  const questions: Readonly<
    Record<
      MigrationQuestion,
      (query: Query, isForwarded: boolean, caller: Caller) => Promise<MigrationAnswer>
    >
  > = {
    status: async () => done(await fleetStatus()),
    gates: async () => done(await overview.read()),
    // With `progress`, it returns the progress of a plan that another request is waiting for.
    plan: async (query, isForwarded, caller) => {
      const answer = await doAt(copier.nodeName, 'plan', { body: query, isForwarded }, async () => {
        if (query['progress'] !== undefined) return done(planned ?? null);
        if (!hasConsul(context)) return noSource;
        const [endpoints, refusedEndpointHosts] = await Promise.all([
          unsupportedEndpoints(),
          endpointHosts(),
        ]);
        const plan = planMigration(context, endpoints, (progress) => (planned = progress));
        const whole = await plan.finally(() => (planned = undefined));
        return done(
          withMissingSettings(
            { ...whole, refusedEndpointHosts },
            await compareSettings(context, { ageMsMax: 0, waitMs: 5000 }),
          ),
        );
      });
      if (isForwarded || answer.status !== 200 || query['progress'] !== undefined) return answer;
      return done({ ...(answer.body as object), usage: await report.usage(caller, 'short') });
    },
    quarantine: (query, isForwarded) => {
      const { prefix = '', after = '' } = query;
      return atOwner(prefix, 'quarantine', { body: query, isForwarded }, async () => {
        if (query['value'] === undefined) return done(reverse.contested(prefix, after, contestedShown));
        const [row] = reverse.contested(prefix, '', 1);
        if (row?.key !== prefix) return done([]);
        if (!hasConsul(context)) return noSource;
        const reading = await context.consul.readKey(prefix);
        if (reading.kind === 'trouble') return { status: 500, body: reading.why };
        return done([
          {
            ...row,
            value: reading.kind === 'absent' ? null : Buffer.from(reading.entry.value).toString('base64'),
          },
        ]);
      });
    },
    'acl-check': (query, isForwarded) =>
      doAt(readerName(), 'acl-check', { body: query, isForwarded }, withConsul(parts.checkTakeOver)),
    usage: async (_query, _isForwarded, caller) => done(await report.usage(caller, 'full')),
    report: (query, _, caller) => report.answer('report', query, caller, state),
    samples: (query, _, caller) => report.answer('samples', query, caller, state),
  };

  const handleForwarded = (what: string, body: unknown): Promise<Outcome> => {
    if (Object.hasOwn(commands, what)) return commands[what as MigrationCommand]({ body, isForwarded: true });
    if (Object.hasOwn(questions, what)) {
      return questions[what as MigrationQuestion]((body ?? {}) as Query, true, unrestricted);
    }
    throw new Error('it does not know this order');
  };
  serve(gateway, calls.operatorRequest, ({ what, body }) => handleForwarded(what, body));
  serve(gateway, calls.panic, ({ prefix }) => {
    panicLocally(phases, parts.panicked, prefix);
    return {};
  });
  serve(gateway, calls.usedEndpoints, () => requests.interceptor.unsupported.counts);
  serve(gateway, calls.endpointHosts, () => requests.interceptor.unsupported.hosts);
  serve(gateway, calls.head, async () => ({ groupHeads: await groupHeads(gateway), ...gateway.ownHead() }));
  serve(gateway, calls.gateFacts, ({ of, prefix }) => ownGateFacts(context, parts, of, prefix));

  return {
    ask: async (what, query, caller, askOtherDatacenter) => {
      const answer =
        what === 'status' && askOtherDatacenter !== undefined
          ? done(await withDatacenters(context, fleetStatus(), askOtherDatacenter))
          : await questions[what](query, false, caller);
      return shownTo(caller, what, answer);
    },
    execute: async (what, body, caller) => {
      const named = what === 'quarantine-drop' ? keepHereRequest.safeParse(body).data : undefined;
      const refusal = lacksForKeys(caller, named?.keys ?? []);
      if (refusal !== undefined) return { status: 403, body: refusal };
      const answer = await commands[what]({ body, isForwarded: false }).finally(
        () => what === 'host' || overview.forget(),
      );
      return shownTo(caller, what, answer);
    },
  };
}

/** A request whose body has to fit a schema. */
function checked<S extends z.ZodType>(
  schema: S,
  run: (request: z.infer<S>, asked: Asked) => Promise<MigrationAnswer>,
): (asked: Asked) => Promise<MigrationAnswer> {
  return async (asked) => {
    const request = schema.safeParse(asked.body);
    return request.success ? run(request.data, asked) : { status: 400, body: schemaProblem(request.error) };
  };
}
