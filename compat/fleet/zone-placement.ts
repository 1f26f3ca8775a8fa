import type { ZoneValue } from '../../src/state/values.ts';
import type { ZonePlace } from '../../src/state/zones/commands.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';

/** A rule of `grapevine { zones = [...] }`: a zone to create, and the region or gateway to own it. */
export type ZoneRule =
  /** With `group`, the region's group owns it. That is created once the region has three servers. */
  | { readonly prefix: string; readonly region: string; readonly group?: boolean }
  /** By node name. */
  | { readonly prefix: string; readonly gateway: string };

export interface PlacementMember {
  readonly id: string;
  readonly name: string;
  readonly region: string;
  /** Alive or suspect, and not leaving. */
  readonly live: boolean;
}

export interface PlacementView {
  readonly rules: readonly ZoneRule[];
  readonly zones: readonly Pick<ZoneValue, 'prefix' | 'ownerId'>[];
  /** All members, this gateway included. */
  readonly members: readonly PlacementMember[];
  /** Node id of this gateway. */
  readonly selfId: string;
  /** The id of a region's group, once that has a leader. If omitted: there is none. */
  readonly groupOf?: (region: string) => string | undefined;
}

/**
 * The next delegation that this gateway should make to create the zones of the rules; undefined if there is none.
 *
 * Only the owner of the enclosing zone acts, so gateways need not agree on rules. An existing zone is never moved,
 * whatever the rules say and whichever gateways come or go. So a rule cannot conflict with an operator or with the
 * rules of another gateway. A rule waits while no gateway that it allows is alive.
 *
 * Call it again whenever members or zones have changed.
 */
export function nextPlacement(view: PlacementView): ZonePlace | undefined {
  for (const rule of openRules(view)) {
    const toNodeId =
      'region' in rule && rule.group === true
        ? view.groupOf?.(rule.region)
        : targetOf(rule, view.members)?.id;
    if (toNodeId !== undefined) return { kind: 'zone-place', prefix: rule.prefix, toNodeId };
  }
  return undefined;
}

/** The regions whose group a rule waits for. */
export function regionsOfGroups(view: PlacementView): readonly string[] {
  return openRules(view).flatMap((rule) => ('region' in rule && rule.group === true ? rule.region : []));
}

/** The rules without a zone, in zones of this gateway. */
function openRules({ rules, zones, selfId }: PlacementView): readonly ZoneRule[] {
  // Longer prefixes first: after a shorter one was delegated, prefixes below it are decided by its new owner.
  const ordered = rules.toSorted((a, b) => b.prefix.length - a.prefix.length);
  return ordered.filter((rule) => {
    const covering = zoneOfKey(zones, rule.prefix);
    return covering !== undefined && covering.prefix !== rule.prefix && covering.ownerId === selfId;
  });
}

/** The live gateway with the lowest name, so that every gateway would choose the same. */
function targetOf(rule: ZoneRule, members: readonly PlacementMember[]): PlacementMember | undefined {
  let best: PlacementMember | undefined;
  for (const member of members) {
    if (member.live && isMeant(rule, member) && (best === undefined || member.name < best.name))
      best = member;
  }
  return best;
}

function isMeant(rule: ZoneRule, { name, region }: PlacementMember): boolean {
  return 'region' in rule ? region === rule.region : name.toLowerCase() === rule.gateway.toLowerCase();
}
