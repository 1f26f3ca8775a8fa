import { expect, test } from '@jest/globals';
import { FleetClock } from '../../src/node/fleet-clock.ts';

const trueUs = 1_767_225_600e6;
const dayUs = 86_400e6;

test.each([
  { ownDays: 0, peerDays: 2 },
  { ownDays: 2, peerDays: 0 },
  { ownDays: 0, peerDays: -2 },
  { ownDays: -2, peerDays: 0 },
])(
  'a new gateway with one peer is never ahead, and has the right time once it has the data: %j',
  ({ ownDays, peerDays }) => {
    let highest = 0;
    const now = { wallUs: trueUs + ownDays * dayUs, monoMs: 0 };
    const clock = new FleetClock({ nodeId: 'new', highest: () => highest, now, changed: () => {} });
    clock.heard('peer', (trueUs + peerDays * dayUs) / 1000, now);
    expect(clock.read(now).wallUs).toBeLessThanOrEqual(trueUs);
    highest = trueUs - 60e6;
    clock.heard('peer', (trueUs + peerDays * dayUs) / 1000, now);
    expect(clock.read(now).wallUs).toBe(trueUs);
  },
);
