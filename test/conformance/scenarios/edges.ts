import {
  get,
  put,
  request,
  scenario,
  type Area,
  type DeclaredDifference,
  type StepOptions,
} from '../scenario.ts';

const node = { Node: 'edge', Address: '10.0.0.7' };
const register = (body: object, options: StepOptions = {}): ReturnType<typeof put> =>
  put('/v1/catalog/register', { ...node, ...body }, options);
const deregister = put('/v1/catalog/deregister', { Node: 'edge' });
const differs = (
  id: DeclaredDifference['id'],
  gateway: DeclaredDifference['gateway'] & object,
): StepOptions => ({
  differs: { id, at: ['status', 'header', 'body'], gateway },
});

export const edges: Area = {
  name: 'Rare requests',
  scenarios: [
    scenario(
      'a text that is no session id names no session',
      get('/v1/session/info/x', { expect: { status: 200, body: '[]' } }),
      put('/v1/session/renew/x', '', { expect: { status: 404 } }),
      put('/v1/session/destroy/x', '', { expect: { status: 200 } }),
    ),
    scenario(
      'null in metadata is an empty text, and a weight that DNS cannot carry is the default',
      register({
        Service: { Service: 's', Meta: { a: null }, Weights: { Passing: 70_000 }, Locality: { Region: 'r' } },
      }),
      get('/v1/catalog/node/edge', {
        expect: { body: '"Meta":{"a":""},"Weights":{"Passing":1,"Warning":1}' },
      }),
      get('/v1/catalog/service/s'),
      put('/v1/agent/service/register', { Name: 'a', Meta: { a: null }, Locality: { Region: 'r' } }),
      get('/v1/agent/services', { expect: { body: '"Meta":{"a":""}' } }),
      put('/v1/agent/service/deregister/a'),
      deregister,
    ),
    scenario(
      'a critical check still counts after its instance is registered under another name',
      register({
        Service: { ID: 'i', Service: 'before' },
        Check: { CheckID: 'c', Name: 'c', ServiceID: 'i', Status: 'critical' },
      }),
      get('/v1/health/state/CRITICAL', { expect: { body: '"CheckID":"c"' } }),
      register({ Service: { ID: 'i', Service: 'after' } }),
      get('/v1/health/service/after?passing', { expect: { body: /^\[\]$/ } }),
      get('/v1/health/node/edge', {
        differs: {
          id: 'check-of-renamed',
          at: ['body $[0].ServiceName', 'body $[0].ModifyIndex'],
          gateway: { body: '"after"' },
        },
        only: ['$[0].ServiceName'],
      }),
      deregister,
    ),
    scenario(
      "the console's nodes can be filtered",
      register({ Service: { Service: 's' } }),
      get('/v1/internal/ui/nodes?filter=Node==none', { expect: { body: /^\[\]$/ } }),
      get('/v1/internal/ui/nodes?filter=Services.Service==s', {
        only: ['$[0].Node', '$[1]'],
        expect: { body: '"edge"' },
      }),
      get('/v1/internal/ui/catalog-overview', { ...differs('refused', { status: 501 }), ignore: ['$'] }),
      deregister,
    ),
    scenario(
      'a Connect-native service needs a port',
      register({ Service: { Service: 's', Connect: { Native: true } } }),
      deregister,
    ),
    scenario(
      'a check in a transaction has the type of its definition',
      register({}),
      put(
        '/v1/txn',
        [
          {
            Check: {
              Verb: 'set',
              Check: { Node: 'edge', CheckID: 'c', Definition: { TCP: '127.0.0.1:1', Interval: '10s' } },
            },
          },
        ],
        {
          differs: {
            id: 'txn-check-type',
            at: ['body $.Results[0].Check.Type'],
            gateway: { body: '"Type":"tcp"' },
          },
        },
      ),
      deregister,
    ),
    scenario(
      'peers are refused',
      get('/v1/catalog/service/s?peer=p', differs('peers', { status: 501 })),
      request(
        'POST',
        '/v1/query',
        { Name: 'p', Service: { Service: 's', SamenessGroup: 'g' } },
        differs('peers', { status: 400 }),
      ),
    ),
    scenario(
      'ids of the agent that differ in case are two services',
      put('/v1/agent/service/register', { Name: 's', ID: 'Twin' }),
      put('/v1/agent/service/register', { Name: 's', ID: 'twin' }),
      get('/v1/agent/service/Twin'),
      put('/v1/agent/service/deregister/Twin'),
      put('/v1/agent/service/deregister/twin'),
    ),
    scenario(
      'a list of keys can be limited',
      put('/v1/kv/limited/a', '1'),
      put('/v1/kv/limited/b', '1'),
      get('/v1/kv/limited/?keys&limit=1', differs('kv-limit', { body: '["limited/a"]' })),
    ),
  ],
};
