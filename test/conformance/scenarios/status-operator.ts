import { del, get, put, request, scenario, type Area } from '../scenario.ts';

export const statusOperator: Area = {
  name: 'Status and operator',
  scenarios: [
    scenario(
      'the leader and the peers are shown',
      get('/v1/status/leader', { expect: { status: 200, body: /^"127\.0\.0\.1:\d+"$/ } }),
      get('/v1/status/peers', { expect: { body: /^\["127\.0\.0\.1:\d+"\]$/ } }),
      get('/v1/status/leader?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      get('/v1/status/peers?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      put('/v1/status/leader', '', { expect: { status: 405 } }),
      put('/v1/status/peers', '', { expect: { status: 405 } }),
      get('/v1/status/nope', {
        expect: { status: 404 },
      }),
    ),
    scenario(
      'the Raft configuration has one server, the leader',
      get('/v1/operator/raft/configuration', {
        mask: ['$.Index', '$.Servers[*].LastIndex'],
        expect: { body: '"Leader":true' },
      }),
      put('/v1/operator/raft/configuration', '', { expect: { status: 405 } }),
    ),
    scenario(
      'autopilot has a configuration and is healthy',
      get('/v1/operator/autopilot/configuration', { expect: { status: 200 } }),
      get('/v1/operator/autopilot/health', {
        until: '"Healthy":true',
        mask: [
          '$.Servers[*].LastContact',
          '$.Servers[*].LastTerm',
          '$.Servers[*].LastIndex',
          '$.Servers[*].StableSince',
          '$.Servers[*].Version',
        ],
      }),
      put('/v1/operator/autopilot/health', '', { expect: { status: 405 } }),
    ),
    scenario(
      'autopilot cannot be configured',
      put(
        '/v1/operator/autopilot/configuration',
        { CleanupDeadServers: true },
        {
          expect: { status: 200, body: 'true' },
          differs: { id: 'refused', at: ['status', 'body', 'header'], gateway: { status: 501 } },
        },
      ),
    ),
    scenario(
      'the autopilot state and the usage are shown',
      get('/v1/operator/autopilot/state', {
        only: ['$.Healthy', '$.FailureTolerance', '$.Leader', '$.Voters'],
        until: '"Healthy":true',
      }),
      get('/v1/operator/usage', {
        expect: { status: 200 },
        differs: { id: 'usage-kinds', at: ['body $.Usage.dc1.ConnectServiceInstances'] },
      }),
    ),
    scenario(
      'a snapshot is an archive, and anything else is not restored',
      get('/v1/snapshot', { ignore: ['$'], expect: { status: 200 } }), // Both programs have archives of their own.
      get('/v1/snapshot?stale', { ignore: ['$'], expect: { status: 200 } }), // As above.
      put('/v1/snapshot', 'this is no archive', { expect: { status: 500 }, ignore: ['$'] }), // The text comes from the decoder.
      get('/v1/snapshot?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      request('POST', '/v1/snapshot', '', { expect: { status: 405 } }),
    ),
    scenario(
      'Raft cannot be changed, and there is no keyring without encryption',
      del('/v1/operator/raft/peer', {
        expect: { status: 400 },
        differs: { id: 'refused', at: ['status', 'body'], gateway: { status: 501 } },
      }),
      request('POST', '/v1/operator/raft/peer', '', { expect: { status: 405 } }),
      get('/v1/operator/keyring', {
        expect: { status: 500, body: 'Keyring is empty (encryption not enabled)' },
      }),
      request('POST', '/v1/operator/keyring', '{"Key":"aJbSqcumUFUUMnVnY//Ly4EDgz1PUBDJda+Rsx3Qcwg="}', {
        expect: { status: 500, body: 'No keyring to modify (encryption not enabled)' },
      }),
    ),
  ],
};
