import { errorText } from '../../src/kernel/error-text.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { Zones } from '../../src/state/zones/zones.ts';
import { askAll } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { actsFor, leadershipOf } from '../ports/leadership.ts';
import type { MigrationPart, ConsulContext } from '../ports/parts.ts';
import { ruleAt } from '../fleet/replica-phases.ts';
import { isGuarded } from '../dual-write/missed-step.ts';
import type { WritePauses } from '../routing/write-pauses.ts';
import type { Consul } from '../consul/consul.ts';
import { gatewayKey } from '../consul/rules/gateway-keys.ts';
import { Task } from '../../src/kernel/task.ts';

/** How a gateway owns the zone of a prefix that is cut over. */
export interface Ownership {
  /** The term of the zone's grant. A gateway that takes the zone over gets a higher one. */
  readonly zoneTerm: number;
  /**
   * The ballot in which it leads the zone's group, since a failover does not raise the term. 0: the gateway owns the zone itself.
   */
  readonly ballot: number;
}

/** "12" for a gateway, "12 3" for the leader of a group. */
function ownershipText({ zoneTerm, ballot }: Ownership): string {
  return ballot === 0 ? `${zoneTerm}` : `${zoneTerm} ${ballot}`;
}

function isLater(text: string, than: Ownership): boolean {
  const [zoneTerm = 0, ballot = 0] = text.split(' ').map(Number);
  return (zoneTerm - than.zoneTerm || ballot - than.ballot) > 0;
}

/**
 * To be called before the term key of a prefix is raised for a cutover: an earlier owner of the zone must not set it back.
 * @throws Error where a later owner has begun a cutover
 */
export async function claimCutover(
  consul: Consul,
  { prefix, ...ownership }: Ownership & { readonly prefix: string },
): Promise<void> {
  const key = gatewayKey.owner(prefix);
  const value = ownershipText(ownership);
  for (;;) {
    const found = await consul.readText(key);
    if (isLater(found.value, ownership)) throw new Error('another gateway has taken the zone over');
    // The flags give the key a new index also for the same owner, so that a reset which is still on its way fails.
    if ((await consul.setText({ ...found, value }, { flags: BigInt(found.index) })) !== undefined) return;
  }
}

/**
 * Resets a term key to the term of its rule after an aborted cutover. Until then Consul refuses the writes of every gateway. Only
 * the zone's owner may do this, because only it knows that the step will not be made. An earlier owner that has missed a takeover
 * leaves the key unchanged. `isCalledOff` is asked last, and only if the key is raised.
 */
export async function restoreTermKey(
  consul: Consul,
  { prefix, term }: Pick<PhaseRule, 'prefix' | 'term'>,
  ownership: Ownership,
  isCalledOff?: () => Promise<boolean>,
): Promise<'restored' | 'as-it-was'> {
  for (;;) {
    const found = await consul.readText(gatewayKey.term(prefix));
    if (!(Number(found.value) > term)) return 'as-it-was';
    const owner = await consul.readText(gatewayKey.owner(prefix));
    if (isLater(owner.value, ownership) || (await isCalledOff?.()) === false) return 'as-it-was';
    if ((await consul.setText({ ...found, value: `${term}` }, { unchanged: owner })) !== undefined)
      return 'restored';
  }
}

/** Longer than any write pause. By then a step that this gateway coordinated before a crash has arrived, or never will. */
const afterStartMs = 12_000;
const againMs = 2000;
/** A deposed leader may raise a term key at any time, and cannot reset it. So its successor checks regularly. */
const leaderLooksMs = 10_000;

/** Restores the term keys of cutovers that were cut short by a crash of this gateway, or by a failover of its group. */
export function openTermKeyRestore(
  { gateway, phases, consul }: ConsulContext,
  pauses: Pick<WritePauses, 'size' | 'idsOf'>,
  zones: () => Zones,
  /** Whether this gateway coordinates a cutover or a rollback now. */
  isMoving: () => boolean,
): MigrationPart {
  let problem: string | undefined;
  const restored: string[] = [];

  let startMs: number | undefined;
  /** By prefix: the term and ownership under which its term key was last checked. */
  const looked = new Map<string, string>();
  const round = async (): Promise<number> => {
    startMs ??= gateway.clock.monoMs();
    for (const rule of phases.rules) {
      const zone = zones().ofKey(rule.prefix)?.value;
      if (rule.of !== 'kv' || !isGuarded(rule) || zone === undefined || !actsFor(gateway, zone.ownerId))
        continue;
      const leadership = leadershipOf(gateway, zone.ownerId);
      if (leadership === undefined && gateway.clock.monoMs() - startMs < afterStartMs) continue;
      const ownership = { zoneTerm: zone.term, ballot: leadership?.ballot ?? 0 };
      const period = leadership && Math.floor(gateway.clock.monoMs() / leaderLooksMs);
      const name = `${rule.term} ${ownershipText(ownership)} ${period}`;
      // A new leader resets the key while its predecessor's write pause lasts, so that none of them fails.
      const mustWait = (): boolean => (leadership === undefined ? pauses.size > 0 : isMoving());
      if (looked.get(rule.prefix) === name || mustWait()) continue;
      // Taken before the leadership is confirmed, so that no pause of a later cutover is among them.
      const abandoned = pauses.idsOf('kv', rule.prefix);
      // A step in the open batch may still be chosen, and another cutover may have begun meanwhile.
      const isCalledOff = async (): Promise<boolean> =>
        (await leadership?.settle()) !== false &&
        !mustWait() &&
        ruleAt(phases, 'kv', rule.prefix)?.step === rule.step;
      try {
        if ((await restoreTermKey(consul, rule, ownership, isCalledOff)) === 'restored') {
          restored.push(rule.prefix);
          // At a gateway that misses this call, the pause expires (rule S1 of authority-move.ts).
          for (const id of abandoned) void askAll(gateway, gateway.gateways(), calls.resumeWrites, { id });

          gateway.log.warn(
            { prefix: rule.prefix },
            'a cutover was interrupted: its term key at Consul was reset, and writes continue as before',
          );
        }
        if (!mustWait()) looked.set(rule.prefix, name);
        problem = undefined;
      } catch (error) {
        problem = errorText(error);
      }
    }
    return againMs;
  };

  const { start, stop } = new Task(gateway.clock, { round, retryMs: againMs });
  return {
    start,
    stop,
    status: () => ({ cutShort: restored, problem: problem ?? null }),
  };
}
