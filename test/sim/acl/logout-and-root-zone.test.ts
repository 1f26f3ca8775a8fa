import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { Revocations } from '../../../compat/acl/revocations.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Message } from '../../../src/node/message.ts';
import type { AclTokenPut } from '../../../src/state/acl/commands.ts';
import { getAcl } from '../../../src/state/acl/values.ts';
import { samples } from '../../node/sample-commands.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { lose } from '../lib/lose.ts';
import { ap, eu, ThreeRegions, us, withhold } from '../lib/three-regions.ts';

// A token logs out at a server in us.

const accessorId = 'aaaaaaaa-0000-4000-8000-000000000001';
const revocations = new Map<SimGateway, Revocations>();
let world: ThreeRegions;
let server: SimGateway;
let cutOff: SimGateway;

beforeEach(async () => {
  world = await ThreeRegions.start();
  const { quiet } = world;
  for (const gateway of quiet.fleet.up) await begin(gateway);
  server = world.actor(us);
  cutOff = must(world.of(us).find((each) => each !== server));
  await quiet.do(world.actor(eu), samples['acl-auth-method-put']);
  await quiet.pass(2000);
  const login = samples['acl-token-put'] as AclTokenPut;
  const token = { ...login.token, accessorId, authMethod: 'other', policies: [], roles: [], expiresMs: 0 };
  await quiet.do(server, { ...login, isNew: true, token });
  await quiet.pass(2000);
});
afterEach(() => world.close());

function begin(gateway: SimGateway): Promise<void> {
  const its = new Revocations(gateway.process.port, new AbortController().signal);
  revocations.set(gateway, its);
  gateway.process.services.revocations = (body, from) =>
    world.inProcess(gateway, () => its.serve(body, from));
  return world.quiet.result(world.inProcess(gateway, () => its.becameComplete()));
}

/** Resolves to whether the logout is acknowledged. */
async function logOut(): Promise<boolean> {
  await world.quiet.do(server, { kind: 'acl-delete', table: 'token', id: accessorId });
  return world.quiet.result(
    world.inProcess(server, () => must(revocations.get(server)).tell([server.nodeId])),
  );
}

async function accepts(gateway: SimGateway): Promise<boolean> {
  const isCurrent = world.inProcess(gateway, () => must(revocations.get(gateway)).untilCurrent());
  return (await world.quiet.result(isCurrent)) && getAcl(gateway.store, 'token', accessorId) !== undefined;
}

/**
 * Cuts one gateway of us off from the two others, so that it trusts the owner of the root zone. Then logs the token out, and moves
 * that zone to ap. The logout reaches neither `lacking`, nor ap, nor `cutOff`.
 */
async function logOutAndMove(lacking: SimGateway): Promise<{ isAcknowledged: boolean; isAccepted: boolean }> {
  const { quiet } = world;
  quiet.cut(cutOff, ...world.of(us));
  withhold([lacking, cutOff, ...world.of(ap)], accessorId);
  const isAcknowledged = await logOut();
  await quiet.do(world.actor(eu), { kind: 'zone-delegate', prefix: '', toNodeId: must(world.owners[ap]) });
  await quiet.pass(2000);
  return { isAcknowledged, isAccepted: await accepts(cutOff) };
}

test("a logout that the root zone's leader lacks is not acknowledged, since a move of the zone would forget it", async () => {
  expect(await logOutAndMove(world.actor(eu))).toEqual({ isAcknowledged: false, isAccepted: true });
});

test('a logout that only a standby lacks is acknowledged, and holds after a move of the root zone', async () => {
  const standby = must(world.of(eu).find((each) => each !== world.actor(eu)));
  expect(await logOutAndMove(standby)).toEqual({ isAcknowledged: true, isAccepted: false });
});

/** Gateways are added to the regions in turn. */
function addToUs(): SimGateway {
  const added = world.quiet.fleet.addGateway();
  return added.region === us ? added : addToUs();
}

function loseGossip(at: SimGateway, about: SimGateway): void {
  const isGossip = ({ family, body }: Message): boolean =>
    family === 'swim' && ['gossip', 'ping', 'ack'].includes(body.kind);
  lose([at], (message) => isGossip(message) && JSON.stringify(message).includes(about.nodeId));
}

const knows = (gateway: SimGateway, other: SimGateway): boolean =>
  gateway.process.machine.swim.memberById(other.nodeId) !== undefined;

test('a logout holds at a gateway that has just joined, although gossip has not brought that join', async () => {
  const { quiet } = world;
  const joined = addToUs();
  loseGossip(server, joined);
  await quiet.until(() => joined.process.port.isComplete);
  expect([knows(server, joined), knows(joined, server)]).toEqual([false, true]);

  await begin(joined);
  expect(await accepts(joined)).toBe(true);
  withhold([joined], accessorId);
  expect({ isAcknowledged: await logOut(), isAccepted: await accepts(joined) }).toEqual({
    isAcknowledged: true,
    isAccepted: false,
  });
});

test('a gateway that starts also joins one of which only its neighbours know', async () => {
  const { quiet } = world;
  const starting = addToUs();
  await quiet.pass(2000);
  const other = addToUs();
  loseGossip(starting, other);
  await quiet.until(() => knows(server, other));
  expect(knows(starting, other)).toBe(false);

  const { port } = starting.process;
  const join = jest.spyOn(port, 'join');
  await begin(starting);
  expect(join).toHaveBeenCalledWith([other.endpoint], 'lan');
});
