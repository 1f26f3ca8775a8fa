import { isRehearsalRule, phases as allPhases, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { PartContext } from '../../ports/parts.ts';
import { ownGateFacts, type GateFactParts } from '../../gates/gate-facts.ts';
import type { Overview } from '../../gates/gate-overview.ts';
import type { OwnGateFacts } from '../../calls/schemas.ts';

/**
 * Shows each rule in metrics: its phase, how far copying is, and the gates of its next step. Gates are facts of the whole
 * fleet and of Consul: only the copier asks for them, when its metrics are read, and shows the last response.
 */
export function showRules(
  context: PartContext,
  parts: GateFactParts,
  askGates: () => Promise<Overview>,
): void {
  const { gateway, phases, copier } = context;
  const { metrics } = gateway;
  const rules = (): readonly PhaseRule[] => phases.rules.filter((rule) => !isRehearsalRule(rule));
  const labelsOf = ({ of, prefix }: PhaseRule) => ({ kind: of, prefix });

  metrics.gauges('rule.phase', () =>
    rules().map((rule) => ({
      labels: { ...labelsOf(rule), phase: rule.phase },
      value: allPhases.indexOf(rule.phase),
    })),
  );
  const fact = (name: string, read: (facts: OwnGateFacts) => number | undefined): void =>
    metrics.gauges(name, () =>
      rules().flatMap((rule) => {
        const value = read(ownGateFacts(context, parts, rule.of, rule.prefix));
        return value === undefined || !Number.isFinite(value) ? [] : [{ labels: labelsOf(rule), value }];
      }),
    );
  fact('rule.lag_ms', ({ tail }) => tail?.lagMs);
  fact('rule.repairs', ({ repairs }) => repairs.keys);
  fact('rule.repairs_oldest_ms', ({ repairs }) => repairs.oldestMs);

  let last: Overview | undefined;
  let asking = false;
  const ask = async (): Promise<void> => {
    asking = true;
    try {
      last = await askGates();
    } catch (error) {
      last = undefined;
      gateway.log.debug({ err: error }, 'the gates could not be read for the metrics');
    } finally {
      asking = false;
    }
  };
  metrics.gauges('rule.gate', () => {
    if (copier.nodeName !== gateway.nodeName) {
      last = undefined;
      return [];
    }
    if (!asking) void ask();
    return (last?.rules ?? []).flatMap(({ kind, prefix, ways }) =>
      ways.flatMap(({ to, gates }) =>
        gates.map(({ name, state }) => ({
          labels: { kind, prefix, to, gate: name },
          value: Number(state === 'green'),
        })),
      ),
    );
  });
}
