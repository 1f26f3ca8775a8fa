import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { Message } from '../../src/node/message.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { GroupFleet, groupId, textAt } from '../node/group-fleet.ts';
import { put } from '../node/machine.ts';
import type { SimGateway } from './lib/gateway.ts';

// The rules of src/group/group.ts that need a whole gateway. `npm run planted -- group:` removes each of them.

/** Loses the messages to a gateway that `isLost` names. Returns a function that ends this. */
function lose(gateway: SimGateway, isLost: (message: Message) => boolean): () => void {
  const receive = gateway.receive.bind(gateway);
  gateway.receive = (from, payload) => {
    const parcel = payload as { readonly messages: readonly Message[] };
    receive(from, { ...parcel, messages: parcel.messages.filter((message) => !isLost(message)) });
  };
  return () => Object.assign(gateway, { receive });
}

const waitedAndApplied = { waited: true, outcome: { kind: 'kv', applied: true } };

/** Makes a write while, for a second, the standbys do not get the log entries that contain a text. */
async function writeWithout(
  fleet: GroupFleet,
  text: string,
  prepare: () => Promise<Command>,
): Promise<object> {
  const { quiet, leader, standbys } = fleet;
  const hasText = ({ family, body }: Message): boolean =>
    family === 'replication' && JSON.stringify(body).includes(text);
  const repairs = standbys.map((standby) => lose(standby, hasText));
  const written = quiet.send(leader, await prepare());
  let isAnswered = false;
  void written.then(() => (isAnswered = true));
  await quiet.pass(1000);
  const waited = !isAnswered;
  for (const repair of repairs) repair();
  return { waited, outcome: await quiet.result(written) };
}

test('rule 5: a lock is not granted before a majority has its session', async () => {
  const fleet = await GroupFleet.start();
  const id = '11111111-1111-4111-8111-111111111111';
  const checks = { nodeChecks: [], serviceChecks: [] };
  // The twin of a session of Consul stays in the log of its gateway.
  const session = {
    id,
    name: '',
    node: 'g3',
    lockDelayNs: 0,
    behavior: 'release',
    ttl: '',
    ...checks,
    paired: true,
  } as const;
  const result = await writeWithout(fleet, id, async () => {
    await fleet.quiet.do(fleet.quiet.at(3), { kind: 'session-create', session });
    await fleet.quiet.until(() => fleet.leader.store.get(Kind.session, id) !== undefined);
    return put('lock', 'held', { kind: 'acquire', session: id });
  });
  expect(result).toMatchObject(waitedAndApplied);
});

test.each([
  ['its grant', `"kind":${Kind.zone},`],
  ['what its earlier owner wrote', 'far/old'],
])('rule 5: a zone takes no write before a majority has %s', async (_, text) => {
  const fleet = await GroupFleet.start();
  const { quiet } = fleet;
  const earlier = quiet.at(3);
  await quiet.do(earlier, { kind: 'zone-delegate', prefix: 'far/', toNodeId: earlier.nodeId });
  await quiet.pass(100);
  const result = await writeWithout(fleet, text, async () => {
    await quiet.do(earlier, put('far/old', 'kept'));
    await quiet.do(earlier, { kind: 'zone-delegate', prefix: 'far/', toNodeId: groupId });
    await quiet.pass(100);
    return put('far/new', 'written');
  });
  expect(result).toMatchObject(waitedAndApplied);
});

test('rule 11: a forwarded write that arrives in a later ballot of the same server is not carried out', async () => {
  const fleet = await GroupFleet.start();
  const { quiet, leader } = fleet;
  const asked = quiet.at(3);
  const late: Message[] = [];
  const repair = lose(leader, (message) => message.body.kind === 'forward' && late.push(message) > 0);
  const first = quiet.send(asked, put('k', 'first'));
  await quiet.until(() => late.length > 0);
  repair();
  // Until it leads again. Meanwhile another leader carries out the repetition.
  do {
    const deposed = fleet.leader;
    deposed.crash('killed');
    await fleet.elected(deposed);
    quiet.fleet.restart(deposed);
    await quiet.pass(1000);
  } while (fleet.leader !== leader);
  await quiet.result(first);
  await quiet.do(asked, put('k', 'second'));
  leader.receive(asked.endpoint, { cluster: must(asked.machine).cluster, messages: late });
  await quiet.pass(100);
  expect(textAt(leader, 'k')).toBe('second');
});

test('rule 12: a command of a deposed leader does not reach its successor', async () => {
  const fleet = await GroupFleet.start();
  const { quiet, leader } = fleet;
  const leadership = must(leader.process.machine.groups.leadership(groupId));
  leader.pausedUntilMs = quiet.fleet.nowMs + 2000;
  await quiet.pass(2100);
  const outcome = new Promise((resolve) =>
    leader.process.loop.proposeAs(leadership, put('k', 'late'), resolve),
  );
  expect(await quiet.result(outcome)).toMatchObject({ kind: 'not-owned' });
  await quiet.pass(1000);
  expect(textAt(fleet.leader, 'k')).toBeUndefined();
});
