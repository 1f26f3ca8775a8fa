import { describe, expect, test } from '@jest/globals';
import { distancesOf } from '../../../migration/consul/cluster/distances.ts';
import { verdictOf } from '../../../migration/assess/verdict.ts';

/** Nodes on a line, by their round trip from 0 in milliseconds. Servers are `s…`, and `s1` leads. */
function cluster(places: Readonly<Record<string, number>>, leader = 's1:8300') {
  const nodes = Object.entries(places).map(([Node, ms]) => ({
    Node,
    Coord: { vec: [ms / 1000], error: 0, adjustment: 0, height: 0 },
  }));
  const servers = nodes
    .filter(({ Node }) => Node.startsWith('s'))
    .map(({ Node }) => ({ Node, Address: Node, ServicePort: 8300 }));
  return distancesOf({ datacenter: 'dc1', nodes, servers, datacenters: [], leader });
}

const answer = (distances: ReturnType<typeof cluster>, more = {}): string =>
  verdictOf({ blockers: [], unseen: [], distances, ...more }).answer;

describe('the cost of a write', () => {
  test('is what bench:wan measures for servers 80 and 150 ms from the leader: 84, 164 and 234 ms', () => {
    const { sites } = cluster({ s1: 0, s2: 80, s3: -150 });
    expect(sites.map(({ writeNowMs, writeOwnKeyMs }) => [writeNowMs, writeOwnKeyMs])).toEqual([
      [83, 3],
      [163, 3],
      [233, 3],
    ]);
  });

  test('waits for the nearest majority of five servers, not for the farthest', () => {
    expect(cluster({ s1: 0, s2: 1, s3: 40, s4: 90, s5: 200 }).quorumMs).toBe(40);
  });

  test('is given once for nodes that are near each other', () => {
    expect(cluster({ s1: 0, a: 2, b: 100, c: 103 }).sites).toMatchObject([
      { around: 's1', nodes: 2, servers: 1 },
      { around: 'b', nodes: 2, servers: 0 },
    ]);
  });
});

describe('the verdict', () => {
  const spread = cluster({ s1: 0, a: 100 });

  test('is yes where writes cross a WAN, and little gain where none does', () => {
    expect([answer(spread), answer(cluster({ s1: 0, s2: 1, s3: 2, a: 3 }))]).toEqual(['yes', 'little-gain']);
  });

  test('is yes for a compact datacenter of a federation, and names what would still cross the WAN', () => {
    const of = (roundTripMs: number) => {
      const distances = { ...cluster({ s1: 0, a: 3 }), datacenters: [{ name: 'dc2', roundTripMs }] };
      return verdictOf({ blockers: [], unseen: [], distances });
    };
    expect([of(120).answer, of(2).answer]).toEqual(['yes', 'little-gain']);
    expect(of(120).reasons.join(' ')).toMatch(/Reads of dc2 .*locally.*default reads of keys.*get no faster/);
  });

  test('is never yes without coordinates, or for a token that sees a part', () => {
    expect(answer(cluster({ s1: 0, a: 100 }, 'hidden:8300'))).toBe('unknown');
    expect(answer(spread, { unseen: ['services'] })).toBe('unknown');
  });

  test('is no for what needs Consul, whatever else was not seen', () => {
    expect(answer(spread, { blockers: ['A mesh.'], unseen: ['keys'] })).toBe('no');
  });
});
