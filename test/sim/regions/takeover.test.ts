import { expect, test } from '@jest/globals';
import { bootstrapProblem } from '../../../compat/acl/bootstrap.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { put } from '../../node/machine.ts';
import { cutRegion, regionsOfThree } from '../lib/regions.ts';

test('zones that a server of a group has taken over survive that server, and the return of their old owner', async () => {
  const quiet = await regionsOfThree(2);
  const heal = cutRegion(quiet, 0);
  await quiet.pass(30_000);
  for (const prefix of ['', 'r0/'])
    expect(await quiet.result(quiet.at(1).process.port.zone.takeover(prefix, 'lost'))).toEqual({
      kind: 'done',
    });
  await quiet.pass(1000);
  expect(bootstrapProblem(quiet.at(3).store, quiet.at(3).process.port)).toContain('was taken over');
  quiet.at(1).crash('killed');
  for (const key of ['k', 'r0/k']) expect((await quiet.do(quiet.at(3), put(key, '1'))).kind).toBe('kv');
  heal();
  await quiet.pass(20_000);
  expect(
    quiet
      .at(0)
      .process.port.zones()
      .map(({ group }) => group?.name),
  ).toEqual(['r1', 'r1', 'r1']);
});

test('when the old owner returns, a session whose lock has a new holder ends, and no other', async () => {
  const quiet = await regionsOfThree(2);
  const [holder, rival, bystander] = [quiet.at(0), quiet.at(1), quiet.at(2)];
  const servers = [holder, rival, bystander];
  for (const server of servers) {
    const session = {
      id: server.nodeId,
      node: server.name,
      name: '',
      lockDelayNs: 0,
      behavior: 'release',
      ttl: '',
      nodeChecks: [],
      serviceChecks: [],
    } as const;
    await quiet.do(server, { kind: 'session-create', session });
  }
  const lock = (at: typeof holder) =>
    quiet.do(at, put('r0/lock', '', { kind: 'acquire', session: at.nodeId }));
  expect(await lock(holder)).toMatchObject({ applied: true });
  await quiet.pass(1000);
  const heal = cutRegion(quiet, 0);
  await quiet.pass(30_000);
  await quiet.result(rival.process.port.zone.takeover('r0/', 'lost'));
  await quiet.pass(15_000);
  expect(await lock(rival)).toMatchObject({ applied: true });
  heal();
  await quiet.pass(20_000);
  expect(servers.map(({ nodeId }) => getSession(holder.store, nodeId) !== undefined)).toEqual([
    false,
    true,
    true,
  ]);
});
