import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import {
  nextPlacement,
  regionsOfGroups,
  type PlacementMember,
  type ZoneRule,
} from '../../../compat/fleet/zone-placement.ts';
import type { ZoneValue } from '../../../src/state/values.ts';

const gateway = (name: string, region: string, live = true): PlacementMember => ({
  id: `id-${name}`,
  name,
  region,
  live,
});
const zone = (prefix: string, owner: string, term = 1): ZoneValue => ({
  prefix,
  ownerId: `id-${owner}`,
  term,
});

const members = [gateway('eu-2', 'eu'), gateway('us-1', 'us'), gateway('eu-1', 'eu')];
const rules: readonly ZoneRule[] = [
  { prefix: 'eu/', region: 'eu' },
  { prefix: 'team-x/', gateway: 'us-1' },
];

/** Applies the proposals of all gateways until none has one, and returns the zones. */
function settle(
  start: readonly ZoneValue[],
  all: readonly ZoneRule[],
  present: readonly PlacementMember[],
): readonly ZoneValue[] {
  let zones = start;
  for (let steps = 0; steps < 1000; steps++) {
    const proposals = present
      .filter(({ live }) => live)
      .flatMap(({ id }) => nextPlacement({ rules: all, zones, members: present, selfId: id }) ?? []);
    const [next] = proposals;
    if (next === undefined) return zones;
    // Only one gateway proposes a placement for each prefix.
    expect(proposals.filter(({ prefix }) => prefix === next.prefix)).toHaveLength(1);
    expect(zones.map(({ prefix }) => prefix)).not.toContain(next.prefix);
    zones = [...zones, { prefix: next.prefix, ownerId: next.toNodeId, term: 2 }];
  }
  throw new Error('the placement does not end');
}

describe('placing a zone by its rule', () => {
  test('the owner of the surrounding zone gives it to the live gateway of the region whose name sorts first', () => {
    const zones = [zone('', 'us-1')];
    expect(nextPlacement({ rules: [rules[0] as ZoneRule], zones, members, selfId: 'id-us-1' })).toEqual({
      kind: 'zone-place',
      prefix: 'eu/',
      toNodeId: 'id-eu-1',
    });
    const without = members.map((each) => ({ ...each, live: each.name !== 'eu-1' }));
    expect(nextPlacement({ rules, zones, members: without, selfId: 'id-us-1' })).toBeDefined();
    expect(
      nextPlacement({ rules: [rules[0] as ZoneRule], zones, members: without, selfId: 'id-us-1' })?.toNodeId,
    ).toBe('id-eu-2');
  });

  test('a rule with a group waits for the group of its region, and takes no single gateway meanwhile', () => {
    const rule = { prefix: 'eu/', region: 'eu', group: true };
    const view = { rules: [rule], zones: [zone('', 'us-1')], members, selfId: 'id-us-1' };
    expect(nextPlacement(view)).toBeUndefined();
    expect(regionsOfGroups(view)).toEqual(['eu']);
    expect(nextPlacement({ ...view, groupOf: (region) => `group-${region}` })?.toNodeId).toBe('group-eu');
    expect(regionsOfGroups({ ...view, zones: [...view.zones, zone('eu/', 'eu-1')] })).toEqual([]);
  });

  test('other gateways propose nothing', () => {
    const zones = [zone('', 'us-1')];
    for (const selfId of ['id-eu-1', 'id-eu-2']) {
      expect(nextPlacement({ rules, zones, members, selfId })).toBeUndefined();
    }
    expect(nextPlacement({ rules, zones: [], members, selfId: 'id-us-1' })).toBeUndefined();
  });

  test('the owner can keep the zone, and its name matches in any letter case', () => {
    const own: readonly ZoneRule[] = [{ prefix: 'team-x/', gateway: 'US-1' }];
    expect(nextPlacement({ rules: own, zones: [zone('', 'us-1')], members, selfId: 'id-us-1' })).toEqual({
      kind: 'zone-place',
      prefix: 'team-x/',
      toNodeId: 'id-us-1',
    });
  });

  test('the zone is placed as soon as a live gateway of its region joins', () => {
    const zones = settle([zone('', 'us-1')], rules, [gateway('us-1', 'us'), gateway('eu-9', 'eu', false)]);
    expect(zones.map(({ prefix }) => prefix)).toEqual(['', 'team-x/']);
    const joined = [gateway('us-1', 'us'), gateway('eu-9', 'eu')];
    expect(settle(zones, rules, joined).at(-1)).toMatchObject({ prefix: 'eu/', ownerId: 'id-eu-9' });
  });

  test('a zone that exists is never moved', () => {
    const zones = [zone('', 'us-1'), zone('eu/', 'us-1', 7), zone('team-x/', 'eu-2')];
    for (const { id } of members) {
      expect(nextPlacement({ rules, zones, members, selfId: id })).toBeUndefined();
    }
  });

  test('a zone below another one is placed first', () => {
    const nested: readonly ZoneRule[] = [
      { prefix: 'eu/', region: 'eu' },
      { prefix: 'eu/us-team/', region: 'us' },
    ];
    const zones = [zone('', 'us-1')];
    expect(nextPlacement({ rules: nested, zones, members, selfId: 'id-us-1' })?.prefix).toBe('eu/us-team/');
    expect(
      nextPlacement({ rules: nested, zones: [...zones, zone('eu/', 'eu-1')], members, selfId: 'id-eu-1' }),
    ).toEqual({ kind: 'zone-place', prefix: 'eu/us-team/', toNodeId: 'id-us-1' });
  });
});

test('any rules place each zone once, at the gateway that its rule means', async () => {
  const regions = ['eu', 'us', 'ap'];
  const prefix = fc.string({ minLength: 1, maxLength: 3, unit: fc.constantFrom('a', 'b', '/') });
  const anyRule = fc.oneof(
    fc.record({ prefix, region: fc.constantFrom(...regions) }),
    fc.record({ prefix, gateway: fc.constantFrom('g0', 'g1', 'g2', 'g9') }),
  );
  const anyMembers = fc.array(fc.tuple(fc.constantFrom(...regions), fc.boolean()), {
    minLength: 1,
    maxLength: 5,
  });
  await fc.assert(
    fc.property(fc.uniqueArray(anyRule, { selector: (rule) => rule.prefix }), anyMembers, (all, given) => {
      const present = given.map(([region, live], i) => gateway(`g${i}`, region, live || i === 0));
      const zones = settle([zone('', 'g0')], all, present);
      expect(new Set(zones.map((each) => each.prefix)).size).toBe(zones.length);
      for (const rule of all) {
        const meant = present.filter(
          ({ live, region, name }) =>
            live && ('region' in rule ? region === rule.region : name === rule.gateway),
        );
        const placed = zones.find((each) => each.prefix === rule.prefix);
        expect(placed?.ownerId).toBe(meant[0]?.id);
      }
    }),
  );
});
