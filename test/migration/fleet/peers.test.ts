import { expect, test } from '@jest/globals';
import { Peers } from '../../../migration/fleet/peers.ts';
import { FakePhases, LiveGateway } from '../../support/live-gateway.ts';

test('a step that asks all gateways waits for one round, though others ask again and again', async () => {
  const gateway = new LiveGateway();
  const phases = new FakePhases();
  const peers = new Peers({
    gateway,
    phases,
    hasSource: true,
    older: () => 0,
    catalogReplicatedThrough: () => 0,
  });
  let rounds = 0;
  gateway.gateways = () => [{ nodeId: 'silent', nodeName: 'silent', region: '', alive: true }];
  gateway.call = async () => {
    await new Promise((resolve) => setImmediate(resolve));
    if (++rounds < 3) void peers.ask();
    throw new Error('no answer in time');
  };
  await peers.ask();
  expect(rounds).toBe(1);
});
