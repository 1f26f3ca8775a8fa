import { get, put, request, scenario, type Area } from '../scenario.ts';

const register = (body: object | string, options = {}): ReturnType<typeof put> =>
  put('/v1/catalog/register', body, options);
const deregister = (body: object | string, options = {}): ReturnType<typeof put> =>
  put('/v1/catalog/deregister', body, options);

const reworded = { id: 'error-words', at: ['body'], gateway: { status: 500 } } as const;

export const catalogErrors: Area = {
  name: 'Catalog errors',
  scenarios: [
    scenario(
      'an incomplete registration is refused',
      register({}, { expect: { status: 500, body: 'Must provide node' } }),
      register({ Address: '10.0.0.1' }, { expect: { status: 500, body: 'Must provide node' } }),
      register(
        { Node: 'e1' },
        { expect: { status: 500, body: 'Must provide address if SkipNodeUpdate is not set' } },
      ),
      register({ Node: 'e1', SkipNodeUpdate: true }),
      register(
        { Node: 'e1', Address: '10.0.0.1', Service: { ID: 'x' } },
        {
          expect: {
            status: 500,
            body: 'Must provide service name (Service.Service) when service ID is provided',
          },
        },
      ),
      register({ Node: 'e1', Address: '10.0.0.1', Service: {} }),
      register({ Node: 'e1', Address: '10.0.0.1', Check: {} }, { differs: reworded }),
      register(
        { Node: 'e1', Address: '10.0.0.1', ID: 'short' },
        { expect: { status: 500, body: 'Bad node ID: uuid string is wrong length' } },
      ),
      register(
        { Node: 'e1', Address: '10.0.0.1', ID: 'x'.repeat(36) },
        { expect: { status: 500, body: 'Bad node ID: ' } },
      ),
      register(
        { Node: 'e1', Address: '10.0.0.1', Service: { Service: 's', Address: '0.0.0.0' } },
        { expect: { status: 500, body: 'Invalid service address' } },
      ),
      register(
        { Node: 'e1', Address: '10.0.0.1', Service: { Service: 's', Address: '::' } },
        { expect: { status: 500, body: 'Invalid service address' } },
      ),
      register({ Node: 'e1', Address: '10.0.0.1', Service: { Service: 's', Address: '[::]' } }),
      register(
        {
          Node: 'ext',
          Address: '10.0.0.1',
          Check: { Node: 'ext', CheckID: 'c', Name: 'c', ServiceID: 'none' },
        },
        {
          expect: { status: 500, body: "Unknown service ID 'none' for check ID 'c'" },
          differs: reworded,
        },
      ),
      register(
        { Node: 'e1', Address: '10.0.0.1', Datacenter: 'nowhere' },
        { expect: { status: 500, body: 'No path to datacenter' } },
      ),
      register(
        { Node: 'e1', Address: '10.0.0.1', Datacenter: 'DC1' },
        { expect: { status: 500, body: 'No path to datacenter' } },
      ),
      register({ Node: 'e1', Address: '10.0.0.1', Datacenter: 'dc1' }),
      register({ Node: 'e1', Address: '10.0.0.1', Check: { Node: 'other', CheckID: 'c', Name: 'c' } }),
      register({ Node: 'e1', Address: '10.0.0.1', Service: { Service: 's', Weights: { Passing: -1 } } }),
      register({ Node: 'e1', Address: '10.0.0.1', Service: { Service: 's', Kind: 'nope' } }),
      deregister({ Node: 'e1' }),
      deregister({ Node: 'ext' }),
    ),
    scenario(
      'a deregistration needs a node',
      deregister({}, { expect: { status: 500, body: 'Must provide node' } }),
      deregister({ ServiceID: 'x' }, { expect: { status: 500, body: 'Must provide node' } }),
      deregister(
        { Node: 'x', Datacenter: 'nowhere' },
        { expect: { status: 500, body: 'No path to datacenter' } },
      ),
    ),
    scenario(
      'malformed bodies are refused',
      register('{', { expect: { status: 400, body: 'Request decode failed: unexpected EOF' } }),
      register('', { expect: { status: 400, body: 'Request decode failed: EOF' } }),
      register('[]', { expect: { status: 400, body: 'Request decode failed: ' } }),
      register('{"Node":1}', {
        expect: { status: 400, body: 'Request decode failed: ' },
      }),
      register('{"Node":"a",}', { expect: { status: 400, body: 'Request decode failed: ' } }),
      register('{"Node":"a" "b"}', { expect: { status: 400, body: 'Request decode failed: ' } }),
      register('nope', { expect: { status: 400, body: 'Request decode failed: ' } }),
      register('null', { expect: { status: 500 } }),
      register(
        { Node: 'e2', Address: '10.0.0.2', Service: { Service: 's', Port: 'x' } },
        { expect: { status: 400 } },
      ),
      register(
        { Node: 'e2', Address: '10.0.0.2', Service: { Service: 's', Tags: 't' } },
        { expect: { status: 400 } },
      ),
      deregister('{', { expect: { status: 400, body: 'Request decode failed: unexpected EOF' } }),
      deregister('', { expect: { status: 400, body: 'Request decode failed: EOF' } }),
    ),
    scenario(
      'unknown fields',
      register(
        { Node: 'e3', Address: '10.0.0.3', Foo: 1 },
        {
          expect: { status: 400, body: 'Request decode failed: json: unknown field "Foo"' },
        },
      ),
      deregister(
        { Node: 'e3', Foo: 1 },
        {
          expect: { status: 400, body: 'Request decode failed: json: unknown field "Foo"' },
        },
      ),
      register(
        { Node: 'e3', Address: '10.0.0.3', WriteRequest: { Token: '' } },
        {
          expect: { status: 400, body: 'Request decode failed: json: unknown field "WriteRequest"' },
        },
      ),
      deregister({ Node: 'e3' }),
    ),
    scenario(
      'registering the id of a node under another name renames it, and the name of a live node is refused',
      register({ Node: 'id1', Address: '10.0.1.1', ID: '40e4a748-2192-161a-0510-9bf59fe950b5' }),
      get('/v1/catalog/node/id1'),
      register({ Node: 'id2', Address: '10.0.1.2', ID: '40e4a748-2192-161a-0510-9bf59fe950b5' }),
      get('/v1/catalog/node/id1'),
      get('/v1/catalog/node/id2'),
      register({ Node: 'id3', Address: '10.0.1.3', ID: '50e4a748-2192-161a-0510-9bf59fe950b5' }),
      register({ Node: 'id3', Address: '10.0.1.3', ID: '60e4a748-2192-161a-0510-9bf59fe950b5' }),
      get('/v1/catalog/node/id3'),
      register({ Node: 'ID3', Address: '10.0.1.3' }),
      register(
        { Node: 'agent-one', Address: '10.0.1.9', ID: '70e4a748-2192-161a-0510-9bf59fe950b5' },
        {
          expect: { status: 500, body: /failed inserting node: .*Node name agent-one is reserved by node / },
        },
      ),
      deregister({ Node: 'id1' }),
      deregister({ Node: 'id2' }),
      deregister({ Node: 'id3' }),
      deregister({ Node: 'ID3' }),
    ),
    scenario(
      'reads without a name are refused',
      get('/v1/catalog/service/', { expect: { status: 400, body: 'Missing service name' } }),
      get('/v1/catalog/node/', { expect: { status: 400, body: 'Missing node name' } }),
      get('/v1/catalog/node-services/', { expect: { status: 400, body: 'Missing node name' } }),
      get('/v1/catalog/connect/', { expect: { status: 400, body: 'Missing service name' } }),
      get('/v1/catalog/gateway-services/', { expect: { status: 400 } }),
    ),
    scenario(
      'reads of an unknown datacenter fail, with the headers of a failed read',
      get('/v1/catalog/nodes?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      get('/v1/catalog/services?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      get('/v1/catalog/service/x?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      get('/v1/catalog/node/x?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      get('/v1/catalog/node-services/x?dc=nowhere', {
        expect: { status: 500, body: 'No path to datacenter' },
      }),
      get('/v1/catalog/datacenters?dc=nowhere'),
    ),
    scenario(
      'other methods are refused',
      get('/v1/catalog/register', { expect: { status: 405, headers: { Allow: 'OPTIONS,PUT' } } }),
      request('POST', '/v1/catalog/register', '{}', { expect: { status: 405 } }),
      get('/v1/catalog/deregister', { expect: { status: 405 } }),
      put('/v1/catalog/nodes', '', { expect: { status: 405, headers: { Allow: 'OPTIONS,GET' } } }),
      put('/v1/catalog/datacenters', '', { expect: { status: 405 } }),
      put('/v1/catalog/services', '', { expect: { status: 405 } }),
      put('/v1/catalog/service/x', '', { expect: { status: 405 } }),
      put('/v1/catalog/node/x', '', { expect: { status: 405 } }),
      put('/v1/catalog/node-services/x', '', { expect: { status: 405 } }),
      put('/v1/catalog/connect/x', '', { expect: { status: 405 } }),
      put('/v1/catalog/gateway-services/x', '', { expect: { status: 405 } }),
    ),
  ],
};
