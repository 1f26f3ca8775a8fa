import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Peers } from './peers.ts';
import { ruleAt, type ReplicaPhases } from './replica-phases.ts';
import { Task } from '../../src/kernel/task.ts';

/** How long a gateway that just started waits to hear of the newest steps, milliseconds. The value is an estimate. */
const waitMsMax = 5000;
const lookMs = 200;

/**
 * After a start, marks `phases` as known once this replica has every step that the other gateways have applied. Until then the
 * gateway serves no rule. A gateway that reaches no other continues with its own state, since Consul refuses the writes of a
 * gateway that missed a step. Returns a function that stops the wait.
 */
export function learnPhases(
  gateway: GatewayPort,
  phases: ReplicaPhases,
  peers: Peers,
  {
    hasSource,
    awaitsRules,
    isLate,
  }: { readonly hasSource: boolean; readonly awaitsRules: () => boolean; readonly isLate: boolean },
): () => void {
  // There is nothing to wait for in two cases. A gateway that already serves clients has just received the first rule. And a
  // gateway without `migration.source` and without rules knows of no migration.
  if (isLate || (!hasSource && phases.rules.length === 0)) {
    phases.becameKnown();
    return () => {};
  }
  const dueMs = gateway.clock.monoMs() + waitMsMax;
  const look = (): void => {
    if (awaitsRules()) return;
    if (!isUpToDate(gateway, phases, peers) && gateway.clock.monoMs() < dueMs) return;
    stop();
    phases.becameKnown();
  };
  const round = async (stopped: AbortSignal): Promise<number> => {
    await gateway.clock.sleep(lookMs, stopped);
    if (stopped.aborted) return 0;
    void peers.ask();
    look();
    return 0;
  };
  const task = new Task(gateway.clock, { round, retryMs: lookMs });
  const stopHearing = peers.onHeard(look);
  const stop = (): void => {
    void task.stop();
    stopHearing();
  };
  task.start();
  return stop;
}

function isUpToDate({ nodeId }: GatewayPort, phases: ReplicaPhases, peers: Peers): boolean {
  const others = peers.list().filter(({ member }) => member.alive && member.nodeId !== nodeId);
  const answered = others.filter(({ facts, problem }) => facts !== undefined && problem === undefined);
  if (others.length > 0 && answered.length === 0) return false;
  return answered.every(({ facts }) =>
    (facts?.rules ?? []).every(({ of, prefix, step }) => (ruleAt(phases, of, prefix)?.step ?? 0) >= step),
  );
}
