import { describe, expect, test } from '@jest/globals';
import { Links } from '../../src/replication/links.ts';

describe('the time to wait for an acknowledgement', () => {
  const peer = { id: 'peer', region: 'north', rttMs: 100 };

  test('follows the measured round trips, plus a minimum', () => {
    const links = new Links();
    const link = links.open('peer');
    expect(links.rtoMs(peer)).toBeGreaterThan(100);
    for (let i = 0; i < 50; i++) links.measured(link, 'north', 80);
    expect(links.rtoMs(peer)).toBeGreaterThanOrEqual(90);
    expect(links.rtoMs(peer)).toBeLessThan(110);
  });

  test('follows those of the region for a new peer', () => {
    const links = new Links();
    for (let i = 0; i < 50; i++) links.measuredRegion('north', 20);
    expect(links.roundTripMs(peer)).toBeCloseTo(20);
    expect(links.rtoMs(peer)).toBeLessThan(60);
    expect(links.rtoMs({ ...peer, region: 'south' })).toBeGreaterThan(100);
  });

  test.each([0, 50])(
    'stays within seconds if a gateway is frozen for an hour after %i round trips',
    (trips) => {
      const links = new Links();
      const link = links.open('peer');
      for (let i = 0; i < trips; i++) links.measured(link, 'north', 80);
      links.measured(link, 'north', 3_600_000);
      expect(links.roundTripMs(peer)).toBeLessThanOrEqual(10_000);
      expect(links.roundTripMs({ ...peer, id: 'neighbour' })).toBeLessThanOrEqual(10_000);
    },
  );

  test('a peer that lost two messages in a row is avoided for a while, until it answers', () => {
    const links = new Links();
    const link = links.open('peer');
    links.lost(link, 1000);
    expect(link.avoidedUntilMs).toBe(0);
    links.lost(link, 1000);
    expect(link.avoidedUntilMs).toBeGreaterThan(1000);
    links.acknowledged(link);
    expect(link.avoidedUntilMs).toBe(0);
  });
});
