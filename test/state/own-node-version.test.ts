import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { compareVersions, type Version } from '../../src/crdt/version.ts';
import { ownNodeTerm } from '../../src/state/kinds.ts';
import {
  isGatewayVersion,
  nextOwnNodeTimeline,
  sourceTimelineOf,
  sourceVersionOver,
} from '../../src/state/catalog/own-node-version.ts';

type Held = Version & { readonly value: Uint8Array | null };

const some = new Uint8Array([1]);
const clock = 1_800_000_000_000_000;

/** A write by the gateway of the name, or by the owner of the zone. */
function written(held: Held | undefined, by: 'gateway' | 'zone', at: number, value: Held['value']): Held {
  return { term: ownNodeTerm, timeline: nextOwnNodeTimeline(held, by), stamp: clock + at, value };
}

function told(held: Held | undefined, timeline: number, index: number, value: Held['value'] = some): Held {
  return { ...sourceVersionOver(held, { term: 7, timeline, stamp: index }), value };
}

describe('the version of a node whose name switches between a gateway and a Consul agent', () => {
  test('is above that of the holder before, however often the name changes hands', async () => {
    const owners = fc.array(fc.constantFrom('gateway' as const, 'zone' as const, 'source' as const));
    await fc.assert(
      fc.property(owners, (hands) => {
        let held: Held = written(undefined, 'gateway', 0, null);
        for (const [i, by] of hands.entries()) {
          // An index of Consul is far below any clock; only what was taken out is replaced by it.
          if (by === 'source' && isGatewayVersion(held)) held = { ...held, value: null };
          const next = by === 'source' ? told(held, 3, 100 + i) : written(held, by, 1 + i, some);
          expect(compareVersions(next, held)).toBeGreaterThan(0);
          held = next;
        }
      }),
    );
  });

  test('is not exceeded by Consul while a gateway has the entry', () => {
    const own = written(undefined, 'gateway', 0, some);
    expect(told(own, 3, 100)).toMatchObject({ term: 7, timeline: 3, stamp: 100 });
    expect(compareVersions(told(own, 3, 100), own)).toBeLessThan(0);
  });

  test("keeps Consul's own order: by timeline, then by index", () => {
    const gone = written(undefined, 'gateway', 0, null);
    const first = told(gone, 3, 5000);
    expect(sourceTimelineOf(first)).toBe(3);
    expect(compareVersions(told(first, 3, 4999), first)).toBeLessThan(0);
    expect(compareVersions(told(first, 3, 5001), first)).toBeGreaterThan(0);
    // Restored: indexes start over, under another timeline.
    expect(compareVersions(told(first, 4, 10), first)).toBeGreaterThan(0);
    expect(sourceTimelineOf(told(first, 4, 10))).toBe(4);
    expect(isGatewayVersion(first)).toBe(false);
    expect(isGatewayVersion(gone)).toBe(true);
  });

  test('has timeline 0 when no source ever had the name', () => {
    const own = written(undefined, 'gateway', 0, some);
    expect([
      nextOwnNodeTimeline(undefined, 'gateway'),
      nextOwnNodeTimeline(own, 'gateway'),
      nextOwnNodeTimeline(own, 'zone'),
    ]).toEqual([0, 0, 0]);
    expect(nextOwnNodeTimeline({ term: 7, timeline: 3, stamp: 5 }, 'gateway')).toBe(0);
  });
});
