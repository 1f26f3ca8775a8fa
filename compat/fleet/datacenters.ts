import type { FleetPort } from './fleet-port.ts';
import { followsOf } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';

/**
 * All known datacenters: this one first, the others by the median round trip to their gateways, and by name where it
 * was not measured. This is Consul's order. With `view`, the datacenters of which this one has copies count even if the WAN pool
 * has forgotten them.
 */
export function knownDatacenters(
  own: string,
  fleet: Pick<FleetPort, 'members'>,
  view?: ReadView,
): readonly string[] {
  const roundTrips = new Map<string, number[]>((view ? followsOf(view) : []).map(({ home }) => [home, []]));
  for (const { facts, state, rttMs } of fleet.members('wan')) {
    if (facts.datacenter === own || state === 'left') continue;
    const existing = roundTrips.get(facts.datacenter) ?? [];
    roundTrips.set(facts.datacenter, existing);
    if (rttMs !== undefined) existing.push(rttMs);
  }
  const others = [...roundTrips].map(([name, rtts]) => ({ name, rttMs: median(rtts) }));
  others.sort((a, b) => (a.rttMs === b.rttMs ? 0 : a.rttMs - b.rttMs) || (a.name < b.name ? -1 : 1));
  return [own, ...others.map(({ name }) => name)];
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) / 2)] ?? Infinity;
}
