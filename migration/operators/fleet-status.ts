import { isRehearsalRule } from '../../src/state/migration/phases.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { compareSettings } from '../fleet/fleet-settings.ts';
import { isOver } from '../ports/is-over.ts';
import { hasConsul, type MigrationPart, type PartContext } from '../ports/parts.ts';
import { ownGateFacts, type GateFactParts } from '../gates/gate-facts.ts';
import type { StepCoordinator } from '../steps/step-coordinator.ts';
import { askAll, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { GatewayStatus, HostCounts, StatusBody } from '../status.ts';

export interface FleetStatusParts extends GateFactParts {
  readonly coordinator: StepCoordinator;
  /** The parts that `status` shows, by the names that it shows. */
  readonly named: Readonly<Record<string, Pick<MigrationPart, 'status'>>>;
}

/** Serves the status of this gateway to the others. Returns how to read the status of the fleet, as `migrate status` shows it. */
export function openFleetStatus(
  context: PartContext,
  parts: FleetStatusParts,
  readHosts: () => Promise<HostCounts>,
): () => Promise<StatusBody> {
  const { gateway, phases, copier } = context;

  let copierChangedMs = gateway.clock.monoMs();
  copier.onChange(() => (copierChangedMs = gateway.clock.monoMs()));

  const own = (): GatewayStatus => ({
    node: gateway.nodeName,
    runner: copier.nodeName ?? null,
    hasSource: hasConsul(context),
    sourceServerName: context.settings.source?.tls.servername,
    known: phases.known,
    rules: phases.rules.map(({ of, prefix, phase, step }) => {
      const { tail, ...facts } = ownGateFacts(context, parts, of, prefix);
      const { interceptor } = parts.requests;
      return {
        kind: of,
        prefix,
        phase,
        step,
        open: interceptor.openWrites(of, prefix),
        older: interceptor.older(of, prefix, step),
        ...facts,
        // JSON knows no infinity.
        tail: tail === undefined ? null : { ...tail, lagMs: Number.isFinite(tail.lagMs) ? tail.lagMs : null },
      };
    }),
    parts: Object.fromEntries(Object.entries(parts.named).map(([name, part]) => [name, part.status()])),
    steps: parts.coordinator.status,
  });
  serve(gateway, calls.status, own);

  return async () => {
    const hosts = phases.rules.length === 0 || isOver(phases) ? null : readHosts();
    const hasSettings = hosts !== null || (context.settings.server !== undefined && !isOver(phases));
    const settings = hasSettings ? compareSettings(context, { ageMsMax: 60_000, waitMs: 1000 }) : null;
    const gateways = (await askAll(gateway, gateway.gateways(), calls.status, {})).map((answer) => ({
      name: answer.member.nodeName,
      alive: answer.member.alive,
      status: answer.ok ? answer.reply : null,
      problem: answer.ok ? null : answer.why,
    }));
    return {
      source: phases.source ?? null,
      ownAcls: getAcl(gateway.view, 'bootstrap', '') !== undefined,
      runner: copier.nodeName ?? null,
      withoutRunnerMs: copier.nodeName === undefined ? gateway.clock.monoMs() - copierChangedMs : undefined,
      lagMsMax: context.settings.lagMsMax,
      rules: phases.rules.map((rule) => ({
        ...rule,
        kind: rule.of,
        ...(isRehearsalRule(rule) ? { rehearsal: true } : {}),
      })),
      rehearsal: parts.rehearsals.last() ?? null,
      hosts: await hosts,
      settings: hosts && (await settings),
      isCleanupOff: (await settings)?.isCleanupOff,
      gateways,
    };
  };
}
