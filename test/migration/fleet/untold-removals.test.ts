import { expect, test } from '@jest/globals';
import type { Peers } from '../../../migration/fleet/peers.ts';
import { untoldRemovalsFrom } from '../../../migration/fleet/untold-removals.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';

const minute = 60_000_000;

/** `facts`: what the copier told of itself; undefined: it never answered. */
function neededFrom(phase: Phase, facts: object | undefined, copier = 'other'): number | undefined {
  const member = { nodeId: 'id', nodeName: 'other', region: '', alive: true };
  const peers = { list: () => [{ member, facts, problem: undefined }] } as unknown as Peers;
  const phases = new FakePhases(ruleOf('catalog', '', phase));
  const isThisGateway = copier === 'own';
  const parts = { phases, copier: { isThisGateway, nodeName: copier, onChange: () => () => undefined } };
  return untoldRemovalsFrom(parts, peers, { toldThrough: 7 * minute });
}

test('tombstones are kept from where the copier told the source of deregistrations', () => {
  expect(neededFrom('cutover', undefined, 'own')).toBe(7 * minute);
  expect(neededFrom('cutover', { catalogTold: 5 * minute })).toBe(4 * minute);
});

test('all tombstones are kept while nobody knows what Consul was told', () => {
  expect(neededFrom('cutover', undefined)).toBe(0);
  expect(neededFrom('cutover', { catalogTold: 5 * minute }, 'gone')).toBe(0);
});

test('none are kept for Consul outside of a cutover', () => {
  expect(neededFrom('local-reads', { catalogTold: 0 })).toBeUndefined();
  expect(neededFrom('final', undefined)).toBeUndefined();
});
