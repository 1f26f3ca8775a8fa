import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Peers } from './peers.ts';
import { ruleAt, type ReplicaPhases } from './replica-phases.ts';

/** How long a gateway that just started waits to hear of the newest steps, milliseconds. Guess. */
const waitMsMax = 5000;
const lookMs = 200;

/**
 * Lets `phases` become known after a start, once this replica has every step that the other gateways act on: until then the
 * gateway answers for no rule. One that reaches no other gateway goes on with what it has, since Consul refuses the
 * writes of a gateway that missed a step. Returns a function that stops it.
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
  // A gateway that already answers clients has nothing to catch up on: it heard of the first rule just now. One that starts
  // without `migration.source` and without rules has no migration, as far as it knows.
  if (isLate || (!hasSource && phases.rules.length === 0)) {
    phases.becameKnown();
    return () => {};
  }
  const dueMs = gateway.monoMs() + waitMsMax;
  const look = (): void => {
    if (awaitsRules()) return;
    if (!isUpToDate(gateway, phases, peers) && gateway.monoMs() < dueMs) return;
    stop();
    phases.becameKnown();
  };
  const timer = setInterval(() => {
    void peers.ask();
    look();
  }, lookMs);
  const stopHearing = peers.onHeard(look);
  const stop = (): void => {
    clearInterval(timer);
    stopHearing();
  };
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
