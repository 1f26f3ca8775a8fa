import { prefixEnd } from '../../kernel/utf8-order.ts';
import { getAcl } from '../acl/values.ts';
import { Kind } from '../kinds.ts';
import { covers, keyFloors } from '../kv/key-floors.ts';
import type { ReadView } from '../store.ts';
import { encodeValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { externalNodes, type Zone, type Zones } from '../zones/zones.ts';
import { clientRules, isRehearsalRule, type KeyFloor, type PhaseRule } from './phases.ts';
import { migrationSource, ruleKey, type PhaseTable } from './rules.ts';

// Writes the floors that `kv/key-floors.ts` shows. The step to `final` writes one. A zone's owner writes those that are left.

/** Whether no step back is possible any more. */
export function isFinished(view: ReadView, { rules, catalog }: PhaseTable): boolean {
  return (
    catalog !== undefined &&
    clientRules(rules).every(({ phase }) => phase === 'final') &&
    (migrationSource(view)?.acl === 'off' || getAcl(view, 'bootstrap', '') !== undefined)
  );
}

export function floorNow({ stamp }: WriteScope, zones: Zones, prefix: string): KeyFloor {
  const [own, ...below] = zones.under(prefix);
  return { stamp, term: own?.value.term ?? 0, except: below.map(({ value }) => value.prefix) };
}

/**
 * The rules in `final` to which the owner of this zone has to add a floor:
 *
 * - The stored rule is from release 0.7. That step's stamp will not do, because servers that have joined since show higher indexes.
 * - The zone was delegated before the step, so the floor around it leaves it out. It gets a rule of its own, but only once the
 *   migration is finished: a step back of the rule around it would miss its keys.
 */
export function rulesWithoutFloor(
  view: ReadView,
  phases: PhaseTable,
  zones: Zones,
  zone: Zone,
): readonly PhaseRule[] {
  const { prefix, term } = zone.value;
  if (prefix === externalNodes) return [];
  const own = phases
    .under(prefix)
    .filter((rule) => rule.phase === 'final' && !rule.floor && zones.ofKey(rule.prefix) === zone);
  const around = phases.ofKey(prefix);
  if (around === undefined || around.prefix === prefix || isRehearsalRule({ of: 'kv', prefix })) return own;
  const hasFloor =
    keyFloors(view).ofKey(prefix) > 0 ||
    (around.floor !== undefined && covers({ ...around.floor, prefix: around.prefix }, prefix));
  if (hasFloor || !isFinished(view, phases)) return own;
  if ([...view.range(Kind.kv, prefix, prefixEnd(prefix), 1)].length === 0) return own;
  return [...own, { ...around, prefix, term }];
}

export function putWithFloor(scope: WriteScope, zones: Zones, rule: PhaseRule): void {
  const floor = floorNow(scope, zones, rule.prefix);
  scope.put(Kind.migration, ruleKey('kv', rule.prefix), encodeValue({ ...rule, floor }));
}
