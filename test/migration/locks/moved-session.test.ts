import { expect, test } from '@jest/globals';
import { movedSession } from '../../../migration/locks/rules/moved-session.ts';
import { LiveGateway } from '../../support/live-gateway.ts';
import { putCatalog } from '../reverse/catalog/put-catalog.ts';

const serverId = '11111111-2222-3333-4444-555555555555';
const twin = {
  id: 'id',
  name: '',
  node: 'copier',
  lockDelayNs: 0,
  behavior: 'release',
  ttl: '',
  nodeChecks: [],
  serviceChecks: null,
  paired: true,
} as const;

test.each([
  [
    "a gateway's node",
    'grapevine-g2',
    ['grapevine-health'],
    false,
    { writer: 'g2', node: 'g2', nodeChecks: ['serfHealth'] },
  ],
  [
    'a server of Consul',
    'server',
    ['serfHealth'],
    false,
    { writer: 'copier', node: 'copier', nodeChecks: [] },
  ],
  [
    'another node, with a check',
    'db1',
    ['alive'],
    true,
    { writer: 'copier', node: 'db1', nodeChecks: ['alive'] },
  ],
  ['another node, without checks', 'db1', [], false, { writer: 'copier', node: 'copier', nodeChecks: [] }],
  ['a check that Consul still updates', 'db1', ['alive'], false, undefined],
  ['a check that the gateways do not have', 'db1', ['other'], true, undefined],
])(
  'a session on %s moves with its checks, or stays at Consul',
  async (_, sourceNode, nodeChecks, ownsCatalog, wanted) => {
    const gateway = new LiveGateway();
    const node = (Node: string, more: object) =>
      putCatalog(gateway, '/v1/catalog/register', { Node, Address: '127.0.0.9', ...more });
    await node('server', { ID: serverId });
    await node('db1', { Check: { CheckID: 'alive', Name: 'alive', Status: 'passing' } });
    const moved = movedSession(
      { ...twin, sourceNode, atSource: { ttl: '15s', nodeChecks, serviceChecks: [] } },
      {
        view: gateway.view,
        gateways: [{ nodeName: 'copier' }, { nodeName: 'g2' }],
        copier: 'copier',
        servers: [serverId],
        ownsCatalog,
      },
    );
    if (moved === 'ended') throw new Error('no gateway has left');
    expect(
      moved && { writer: moved.writer, node: moved.session.node, nodeChecks: moved.session.nodeChecks },
    ).toEqual(wanted);
    expect(moved && [moved.session.ttl, moved.session.paired]).toEqual(wanted && ['15s', undefined]);
  },
);
