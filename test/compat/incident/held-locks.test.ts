import { expect, jest, test } from '@jest/globals';
import type { Caller } from '../../../compat/acl/access-control.ts';
import { ClientCounts } from '../../../compat/incident/clients/client-counts.ts';
import { cutsOf, ownDependencies } from '../../../compat/incident/clients/cut-costs.ts';
import type { LightAgentsPort } from '../../../compat/light/light-agents-port.ts';
import { atOnce } from '../../../src/kernel/steps.ts';
import { Machine, put } from '../../node/machine.ts';

const lockCount = 1000;

/** The gateway `n1` in `us` has a session with many locks, whose zone is in `eu`. */
function withLocks(): { machine: Machine; fleet: Parameters<typeof cutsOf>[1] } {
  const machine = new Machine();
  const session = machine.session();
  for (let nth = 0; nth < lockCount; nth++)
    machine.do(put(`results/${nth}`, 'x', { kind: 'acquire', session }));
  const members = [
    { state: 'alive', facts: { id: '1', name: 'n1', region: 'us' } },
    { state: 'alive', facts: { id: '2', name: 'n2', region: 'eu' } },
  ];
  const fleet = {
    members: () => members,
    self: () => members[0],
    writer: () => ({ region: 'eu' }),
    zones: () => [{ prefix: '', region: 'eu' }],
    groups: { list: () => [] },
  };
  return { machine, fleet: fleet as unknown as Parameters<typeof cutsOf>[1] };
}

test('the status reads no lock where no client watches keys of another region', () => {
  const { machine, fleet } = withLocks();
  const reads = [jest.spyOn(machine.store, 'indexed'), jest.spyOn(machine.store, 'indexedKeys')];
  const attachments = { displaced: [], hasHomeSeed: true } as unknown as LightAgentsPort['attachments'];
  const { watched } = atOnce(ownDependencies(machine.store, fleet, new ClientCounts(() => 0), attachments));
  expect([watched, ...reads.map(({ mock }) => mock.calls.length)]).toEqual([[], 0, 0]);
});

test('the cost of a cut counts all locks, and reads at most one page of them between two pauses', () => {
  const { machine, fleet } = withLocks();
  const pages = jest.spyOn(machine.store, 'indexedKeys');
  const caller = { permissions: { allows: () => true } } as unknown as Caller;
  const steps = cutsOf(machine.store, fleet, { replies: new Map(), missed: [], left: [] }, caller);
  const pagesPerStep = new Set<number>();
  let step;
  do {
    pages.mockClear();
    step = steps.next();
    pagesPerStep.add(pages.mock.calls.length);
  } while (step.done !== true);
  expect(pagesPerStep).toEqual(new Set([0, 1]));
  const { Locks, Sessions } = step.value.Regions.find(({ Region }) => Region === 'us') ?? {};
  expect([Locks?.Count, Locks?.First.length, Sessions?.First[0]?.Keys.length]).toEqual([lockCount, 20, 20]);
});
