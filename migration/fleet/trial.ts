import type { MigrationPort } from '../../compat/routes/grapevine/migration-port.ts';
import type { Phase, PhaseRule } from '../../src/state/migration/phases.ts';
import type { MigrationPart, PartContext, ReplicationControl } from '../ports/parts.ts';
import { Task } from '../../src/kernel/task.ts';

// A trial (`grapevine try`) is one gateway that only reads from Consul. It replicates Consul and compares reads as in `shadow`,
// and has none of the parts that write to Consul: clients' writes are forwarded unchanged, and come back by replication.

const lookEveryMs = 100;

/** Takes every rule to `shadow` as soon as its initial copy is complete. No gate applies, since no client can notice a step. */
export function openTrialSteps(
  { gateway, phases }: PartContext,
  replication: ReplicationControl,
): MigrationPart {
  const nextPhase = ({ of, prefix, phase }: PhaseRule): Phase | undefined => {
    if (phase === 'passthrough') return 'mirror';
    if (phase === 'mirror') return replication.progress(of, prefix)?.backfilled === true ? 'dual' : undefined;
    return phase === 'dual' ? 'shadow' : undefined;
  };
  const step = async (rule: PhaseRule): Promise<void> => {
    const phase = nextPhase(rule);
    if (phase === undefined) return;
    const { of, prefix, step: expectStep } = rule;
    const execute = { of, prefix, phase, expectStep, reason: 'a trial', overridden: [], fences: [] };
    // A refused step is tried again in the next round.
    await gateway.propose({ kind: 'migration-step', ...execute });
  };
  const { start, stop } = new Task(gateway.clock, {
    round: () => Promise.all(phases.rules.map(step)).then(() => lookEveryMs),
    retryMs: lookEveryMs,
  });
  return { start, stop, status: () => ({}) };
}

/** Operators may look at a trial and verify it, and nothing else. */
export function withoutSteps(port: MigrationPort): MigrationPort {
  const body =
    'this gateway is a trial (`grapevine try`), which only compares reads. To migrate, start `grapevine agent` with -migration-source';
  return {
    ask: (...question) => port.ask(...question),
    execute: async (what, ...rest) =>
      what === 'verify' ? port.execute(what, ...rest) : { status: 409, body },
  };
}
