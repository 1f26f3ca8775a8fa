import { err, ok, type Result } from '../../src/kernel/result.ts';
import { externalNodes } from '../../src/state/zones/zones.ts';
import { duration } from '../text/format.ts';
import type { FleetPort, ZoneView } from '../fleet/fleet-port.ts';
import { neverProvedMs } from '../wire/freshness.ts';
import type { Demand } from '../wire/freshness.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import { zoneText } from './notes.ts';

type Fleet = Pick<FleetPort, 'zones' | 'confirm' | 'freshness' | 'self'>;

/** A zone of which this replica may lack acknowledged writes. */
export interface Behind {
  readonly zone: ZoneView;
  readonly reason: string;
}

/** Fetches what the owners have acknowledged. Returns the zones for which that has failed. */
export async function catchUp(fleet: Fleet): Promise<readonly Behind[]> {
  const asked = fleet.zones().map(async (zone) => {
    const result = await fleet.confirm(scopeOf(fleet, zone));
    return result.kind === 'confirmed' ? [] : [{ zone, reason: result.reason }];
  });
  return (await Promise.all(asked)).flat();
}

export function behindText({ zone, reason }: Behind): string {
  return `${zoneText(zone.prefix)} was not confirmed by ${zone.owner || zone.ownerId} (${reason})`;
}

/**
 * Returns a note for each zone that may be outdated, or why no snapshot may be saved. By default only the owners of this region
 * must confirm, so that a lost region does not end the backups of the others.
 */
export async function catchUpForSave(
  fleet: Fleet,
  consistency: Demand['consistency'],
): Promise<Result<readonly string[], string>> {
  const ageMs = (zone: ZoneView): number => fleet.freshness(scopeOf(fleet, zone)).lastContactMs;
  const note = (each: Behind): string => {
    const ms = ageMs(each.zone);
    return `${behindText(each)}: its copy is ${ms >= neverProvedMs ? 'of unknown age' : `${duration(ms)} old`}`;
  };
  if (consistency === 'stale')
    return ok(fleet.zones().flatMap((zone) => (ageMs(zone) > 0 ? note({ zone, reason: '-stale' }) : [])));
  const behind = await catchUp(fleet);
  const isNear = ({ region }: ZoneView): boolean => region === fleet.self('lan').facts.region;
  const isNeeded = fleet.zones().some(isNear) ? isNear : ({ prefix }: ZoneView): boolean => prefix === '';
  const needed = behind.find(({ zone }) => consistency === 'consistent' || isNeeded(zone));
  if (needed === undefined) return ok(behind.map(note));
  return err(
    `No cluster leader: ${behindText(needed)}, so the archive could lack acknowledged writes. Use -stale (?stale) to save what this gateway has`,
  );
}

/** An owner has one log for all its zones. The scope of the catalog is the last choice, since it involves other gateways too. */
function scopeOf(fleet: Fleet, zone: ZoneView): ReadScope {
  const ofKeys = [zone, ...fleet.zones()].find(
    ({ prefix, ownerId }) => prefix !== externalNodes && ownerId === zone.ownerId,
  );
  return ofKeys ? { kind: 'key', key: ofKeys.prefix } : { kind: 'catalog', region: zone.region };
}
