import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { Revocations } from '../../../compat/acl/revocations.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { AclTokenPut } from '../../../src/state/acl/commands.ts';
import { getAcl } from '../../../src/state/acl/values.ts';
import { samples } from '../../node/sample-commands.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { ap, eu, ThreeRegions, us, withhold } from '../lib/three-regions.ts';

// A token logs out at a server in us. One gateway of us is cut off from the two others, and trusts the owner of the root zone.

const accessorId = 'aaaaaaaa-0000-4000-8000-000000000001';
const revocations = new Map<SimGateway, Revocations>();
let world: ThreeRegions;
let server: SimGateway;
let cutOff: SimGateway;

beforeEach(async () => {
  world = await ThreeRegions.start();
  const { quiet } = world;
  for (const gateway of quiet.fleet.up) {
    const its = new Revocations(gateway.process.port, new AbortController().signal);
    its.becameComplete();
    revocations.set(gateway, its);
    gateway.process.services.revocations = (body, from) =>
      world.inProcess(gateway, () => its.serve(body, from));
  }
  server = world.actor(us);
  cutOff = must(world.of(us).find((each) => each !== server));
  await quiet.do(world.actor(eu), samples['acl-auth-method-put']);
  await quiet.pass(2000);
  const login = samples['acl-token-put'] as AclTokenPut;
  const token = { ...login.token, accessorId, authMethod: 'other', policies: [], roles: [], expiresMs: 0 };
  await quiet.do(server, { ...login, isNew: true, token });
  await quiet.pass(2000);
  quiet.cut(cutOff, ...world.of(us));
});
afterEach(() => world.close());

/** Logs the token out, and moves the root zone to ap. The logout reaches neither `lacking`, nor ap, nor `cutOff`. */
async function logOutAndMove(lacking: SimGateway): Promise<{ isAcknowledged: boolean; isAccepted: boolean }> {
  const { quiet } = world;
  withhold([lacking, cutOff, ...world.of(ap)], accessorId);
  await quiet.do(server, { kind: 'acl-delete', table: 'token', id: accessorId });
  const told = world.inProcess(server, () => must(revocations.get(server)).tell([server.nodeId]));
  const isAcknowledged = await quiet.result(told);
  await quiet.do(world.actor(eu), { kind: 'zone-delegate', prefix: '', toNodeId: must(world.owners[ap]) });
  await quiet.pass(2000);
  const isCurrent = await quiet.result(
    world.inProcess(cutOff, () => must(revocations.get(cutOff)).untilCurrent()),
  );
  return { isAcknowledged, isAccepted: isCurrent && getAcl(cutOff.store, 'token', accessorId) !== undefined };
}

test("a logout that the root zone's leader lacks is not acknowledged, since a move of the zone would forget it", async () => {
  expect(await logOutAndMove(world.actor(eu))).toEqual({ isAcknowledged: false, isAccepted: true });
});

test('a logout that only a standby lacks is acknowledged, and holds after a move of the root zone', async () => {
  const standby = must(world.of(eu).find((each) => each !== world.actor(eu)));
  expect(await logOutAndMove(standby)).toEqual({ isAcknowledged: true, isAccepted: false });
});
