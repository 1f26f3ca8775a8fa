import type { MigrationAnswer } from '../../compat/routes/grapevine/migration-port.ts';
import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { PanickedRules } from '../fleet/panicked-rules.ts';
import { ruleAt, type ReplicaPhases } from '../fleet/replica-phases.ts';
import { stepBackText } from '../steps/phase-order.ts';
import { askAll, failuresOf, otherLiveGateways } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { Task } from '../../src/kernel/task.ts';

/** How often a gateway retries the steps that a panic could not store. */
const retryMs = 5000;

/**
 * Puts every rule below a prefix that Consul owns into `passthrough`: at this gateway at once, then at all other gateways, and
 * then in the replicated registers.
 */
export async function panic(
  gateway: GatewayPort,
  phases: ReplicaPhases,
  panicked: PanickedRules,
  { prefix, reason }: { readonly prefix: string; readonly reason: string },
): Promise<MigrationAnswer> {
  const rules = panicLocally(phases, panicked, prefix);
  const answers = await askAll(gateway, otherLiveGateways(gateway), calls.panic, { prefix, reason });
  const untold = failuresOf(answers).map(({ nodeName, why }) => `${nodeName}: ${why}`);
  const unstored = await Promise.all(rules.map((rule) => storePassthrough(gateway, rule, reason)));
  const here = phases.rules.filter(
    (rule) => rule.prefix.startsWith(prefix) && authorityOf(rule.phase) === 'here',
  );
  const fall = rules.some(({ phase }) => phase === 'local-reads') ? `. Note: ${stepBackText}` : '';
  return {
    status: 200,
    body: {
      passthrough: rules.map((rule) => ({ kind: rule.of, prefix: rule.prefix })),
      problems: [...untold, ...unstored].filter((problem) => problem !== undefined),
      stillHere: here.map((rule) => ({ kind: rule.of, prefix: rule.prefix, phase: rule.phase })),
      message:
        here.length === 0
          ? `everything below the prefix goes to Consul${fall}`
          : `prefixes that the gateways own need a rollback first: "grapevine migrate phase PREFIX ${wayBack(here)}", then panic again${fall}`,
    },
  };
}

/** Puts the rules below a prefix that Consul owns into passthrough at this gateway, at once. Returns those rules. */
export function panicLocally(
  phases: ReplicaPhases,
  panicked: PanickedRules,
  prefix: string,
): readonly PhaseRule[] {
  const rules = phases.rules.filter(
    (rule) =>
      rule.prefix.startsWith(prefix) &&
      (rule.of === 'kv' || prefix === '') &&
      rule.phase !== 'passthrough' &&
      authorityOf(rule.phase) === 'source',
  );
  // The panic takes effect before it is stored.
  void panicked.add(rules);
  phases.refresh();
  return rules;
}

/**
 * Makes the steps that a panic could not store, as soon as the owners of their zones are reachable. Until then, gateways that
 * missed the panic serve a copy that the copier no longer updates. Returns a function that stops it.
 */
export function finishPanics(
  gateway: GatewayPort,
  phases: ReplicaPhases,
  panicked: PanickedRules,
): () => void {
  let due: readonly PhaseRule[] = [];
  const round = async (): Promise<number> => {
    const open = phases.rules.filter((rule) => panicked.has(rule));
    // The gateway that received the command gets one period to make the step, so that the operator's reason is stored.
    for (const rule of open) {
      if (ruleAt({ rules: due }, rule.of, rule.prefix)?.step !== rule.step) continue;
      void storePassthrough(gateway, rule, 'a panic that could not be stored at once');
    }
    due = open;
    return retryMs;
  };
  const task = new Task(gateway.clock, { round, retryMs });
  task.start();
  return () => void task.stop();
}

/** Returns why the step could not be made; undefined: it is made, or the rule has no register yet. */
async function storePassthrough(
  gateway: GatewayPort,
  { of, prefix, step }: PhaseRule,
  reason: string,
): Promise<string | undefined> {
  if (step === 0) return undefined;
  const outcome = await gateway.propose({
    kind: 'migration-step',
    of,
    prefix,
    phase: 'passthrough',
    expectStep: step,
    reason,
    overridden: [],
    fences: [],
  });
  if (outcome.kind === 'migration') return undefined;
  const why = 'message' in outcome ? outcome.message : 'the owner of its zone cannot be reached';
  return `${of} ${JSON.stringify(prefix)}: ${why}`;
}

/** The phases to name in the advice. A rule in `final` has no reverse replication, so it must go to `cutover` first. */
function wayBack(rules: readonly PhaseRule[]): string {
  return rules.some(({ phase }) => phase === 'final')
    ? 'cutover" (from final), then "… local-reads'
    : 'local-reads';
}
