import { beforeEach, describe, expect, test } from '@jest/globals';
import {
  statusProblems,
  tombstoneNotes,
  type StatusView,
} from '../../../../compat/routes/grapevine/status-problems.ts';
import { renderStatus } from '../../../../cli/fleet/render-status.ts';
import type { GroupView } from '../../../../compat/fleet/fleet-port.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { ask } from '../../../support/ask.ts';
import { FakeFleet, groupView, nodeIdOf, zoneView } from '../../../support/fleet.ts';
import { fleetAgent, StateFixture } from '../../../support/state.ts';

let fleet: FakeFleet;
let fixture: StateFixture;

/** b leads a, b and c, which own the root zone. d is in no group. */
function withGroup(over: Partial<GroupView> = {}, failed: readonly string[] = [], rttMs = 1): void {
  const { seats, ...facts } = groupView('eu', ['b', 'a', 'c'], { ballot: 7, ...over });
  const group = {
    ...facts,
    seats: seats.map((seat) => ({ ...seat, rttMs, isLive: !failed.includes(seat.name) })),
  };
  for (const name of failed) fleet.change(name, { state: 'failed' });
  fleet.groupList = [group];
  fleet.zoneList = [zoneView('', 'eu', { group, reachable: group.leaderId !== undefined })];
}

beforeEach(() => {
  fleet = new FakeFleet('a', 'b', 'c', 'd');
  fixture = new StateFixture({ agent: fleetAgent(fleet) });
  withGroup();
});

const get = async (path: string): Promise<unknown> =>
  JSON.parse((await ask(fixture, 'GET', `/v1/${path}`)).body);
const status = async (): Promise<ReturnType<typeof renderStatus>> =>
  renderStatus((await get('grapevine/status')) as StatusView, 0);

test('the status names who holds the collection of tombstones up, once there are any', async () => {
  withGroup({ tolerates: -1 }, ['b', 'c']);
  expect((await status()).text).not.toContain('tombstone');
  for (const method of ['PUT', 'DELETE'] as const) await ask(fixture, method, '/v1/kv/a');
  const { text } = await status();
  expect(text).toMatch(/1 tombstone waits for the group eu: .*grapevine zone takeover/);
  expect(text).toContain('1 tombstone waits for c, which may still run beyond a cut');
  expect(text).not.toMatch(/waits for (d|reverse)|force-leave/);
  fleet.change('b', { state: 'alive' });
  expect((await status()).text).toMatch(/1 tombstone waits for c: .*grapevine force-leave c/);
});

test('the status never says to start the removed servers of a group', async () => {
  withGroup({ tolerates: -1, leaderId: undefined }, ['b', 'c']);
  for (const name of ['b', 'c']) fleet.change(name, { state: 'left' });
  expect((await status()).text).toContain('were removed: bring them back, or take its zones over');
  fleet.zoneList = [zoneView('', 'd')];
  expect((await status()).text).toContain('were removed: run `grapevine group dissolve eu a`');
});

test('the status names reverse replication while it needs an old tombstone', async () => {
  let neededFrom = 0;
  const fleetMs = (): number => fixture.store.highestIndex() / 1000 + 3_600_000;
  Object.assign(fixture.context, { fleetMs, tombstonesNeededFrom: () => neededFrom });
  for (const method of ['PUT', 'DELETE'] as const) await ask(fixture, method, '/v1/kv/a');
  expect((await status()).text).toContain('1 tombstone waits for reverse replication');
  neededFrom = fixture.store.highestIndex();
  expect((await status()).text).not.toContain('tombstone');
});

test.each([[[]], [['a']], [['b']]])(
  'the status blames links for a lagging or silent writer only without a full core: %j',
  async (FullCores: string[]) => {
    const real = (await get('grapevine/status')) as StatusView;
    const { ID } = must(real.Members.find(({ Name }) => Name === 'b'));
    const origin = { NodeID: ID, Node: 'b', Region: 'far', Active: true, Missing: 5, AgeMs: 3_600_000 };
    const Origins = [origin] as unknown as StatusView['Origins'];
    const view = { ...real, FullCores, Origins, Tombstones: { Count: 1, KeptForConsul: 0 } };
    const texts = [...statusProblems(view, 0), ...tombstoneNotes(view)];
    expect(texts.filter((text) => /\blinks?\b/.test(text))).toHaveLength(FullCores.length > 0 ? 0 : 2);
  },
);

test('a certificate that expires soon needs attention', async () => {
  Object.assign(fixture.context, { certificateWarnings: () => ['it expires'] });
  expect(await status()).toEqual({ attention: true, text: expect.stringContaining('! it expires') });
});

describe("Consul's endpoints", () => {
  test("name the leader of the root zone's group, and its servers as the only voters", async () => {
    withGroup({ tolerates: 0 }, ['c']);
    expect(await get('status/leader')).toBe('10.0.0.98:8300');
    expect(await get('status/peers')).toEqual(['10.0.0.97:8300', '10.0.0.98:8300', '10.0.0.99:8300']);
    expect(await get('operator/raft/configuration')).toMatchObject({
      Servers: [
        { Node: 'a', Leader: false, Voter: true },
        { Node: 'b', Leader: true, Voter: true },
        { Node: 'c', Leader: false, Voter: true },
        { Node: 'd', Leader: false, Voter: false },
      ],
    });
  });

  test('show how many failures the group tolerates, and no leader while it has none', async () => {
    expect(await get('operator/autopilot/health')).toMatchObject({ Healthy: true, FailureTolerance: 1 });
    expect(await get('operator/autopilot/state')).toMatchObject({
      Leader: nodeIdOf('b'),
      Voters: ['a', 'b', 'c'].map(nodeIdOf),
      Servers: { [nodeIdOf('d')]: { Status: 'non-voter', LastTerm: 7 } },
    });
    withGroup({ tolerates: -1, leaderId: undefined }, ['b', 'c']);
    expect(await get('operator/autopilot/health')).toMatchObject({ Healthy: false, FailureTolerance: 0 });
    expect(await get('status/leader')).toBe('');
  });
});

describe('grapevine status', () => {
  test('shows a whole group without asking for attention', async () => {
    const { text, attention } = await status();
    expect(text).toMatch(/eu +eu +b +b, a, c +1 failure/);
    expect([attention, text.includes('Note:')]).toEqual([false, false]);
  });

  test.each<[Partial<GroupView>, string[], string]>([
    [{ tolerates: 0 }, ['c'], 'the group eu tolerates 0 more failures: start c'],
    [{ tolerates: -1, leaderId: undefined }, ['b', 'c'], 'the group eu has no majority: start b, c'],
    [{ leaderId: undefined }, [], 'the group eu has no leader'],
    [{ isHalfRestored: true }, [], 'a restore in the group eu was cut short'],
    [{ size: 5 }, [], 'the group eu has 3 of 5 servers'],
  ])('asks for attention to a group with %j', async (over, failed, line) => {
    withGroup(over, failed);
    expect(await status()).toEqual({ attention: true, text: expect.stringContaining(`! ${line}`) });
  });

  test('names a gateway whose clock is wrong, and its offset', async () => {
    Object.assign(fleet, { wrongClocks: () => [{ name: 'c', offsetMs: -600_000 }] });
    const text = expect.stringContaining('! the clock of c is 600 s behind the majority');
    expect(await status()).toEqual({ attention: true, text });
  });

  test('names a link that is down, also among the problems that the overview shows', async () => {
    Object.assign(fleet, { linksDown: () => ['d'] });
    const text = expect.stringContaining('the link from a to d is down');
    expect(await status()).toEqual({ attention: true, text });
    expect(await get('grapevine/status')).toMatchObject({ LinksDown: ['d'], Problems: [text] });
  });

  test('suggests regional discovery only to a fleet with several regions that lacks it', async () => {
    Object.assign(fleet, { isRegional: false });
    expect((await status()).text).not.toContain('regional = true');
    fleet.change('d', { facts: { ...fleet.self('lan').facts, id: nodeIdOf('d'), name: 'd', region: 'us' } });
    expect((await status()).text).toContain('regional = true');
    Object.assign(fleet, { isRegional: true });
    expect((await status()).text).not.toContain('regional = true');
  });

  test('warns about round trips above 10 ms in a group', async () => {
    withGroup({}, [], 10.5);
    expect((await status()).text).toContain('Note: round trips in the group eu are above 10 ms');
  });

  test('names a zone without a standby, and says why its region has no group', async () => {
    fleet.zoneList.push(zoneView('us/', 'd', { region: 'us' }));
    fleet.change('d', { facts: { ...fleet.self('lan').facts, id: nodeIdOf('d'), name: 'd', region: 'us' } });
    expect(await status()).toEqual({
      attention: false,
      text: expect.stringMatching(/Note: no standby for us\/: .*three servers in one region, and us has 1/),
    });
  });
});

test.each([
  ['create', { Servers: [1] }],
  ['create', { Name: 1 }],
  ['dissolve', { Gateway: 'a' }],
  ['dissolve', { Name: 'eu' }],
])('%s with %j is refused before the fleet is asked', async (verb, body) => {
  expect((await ask(fixture, 'PUT', `/v1/grapevine/groups/${verb}`, body)).status).toBe(400);
  expect(fleet.asked).toEqual([]);
});
