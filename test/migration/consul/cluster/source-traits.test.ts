import { expect, test } from '@jest/globals';
import { enterpriseProblem } from '../../../../migration/consul/cluster/source-traits.ts';
import type { Requester } from '../../../../migration/consul/http/connection.ts';

// Consul Enterprise needs a license, so these responses follow its API documentation.

/** By path: a status, or the body of a 200. Other paths are not found. */
function consul(answers: Readonly<Record<string, number | object>>): Requester {
  return {
    address: 'consul',
    request: ({ path }) => {
      const answer = answers[path] ?? 404;
      const status = typeof answer === 'number' ? answer : 200;
      return Promise.resolve({
        kind: 'answer',
        status,
        header: () => undefined,
        body: Buffer.from(JSON.stringify(answer)),
      });
    },
  };
}

const self = (more: object = {}): object => ({
  Config: { Datacenter: 'dc1', Version: '1.21.4+ent', ...more },
});
const named = (...names: readonly string[]): object => names.map((Name) => ({ Name }));
const plain = {
  '/v1/agent/self': self(),
  '/v1/namespaces': named('default'),
  '/v1/partitions': named('default'),
};

test.each([
  ['a namespace', { '/v1/namespaces': named('default', 'team') }, 'the namespace "team"'],
  ['a partition', { '/v1/partitions': named('default', 'eu') }, 'the partition "eu"'],
  ['an agent in a partition', { '/v1/agent/self': self({ Partition: 'eu' }) }, 'the partition "eu"'],
  [
    'a namespace, and no agent:read',
    { '/v1/agent/self': 403, '/v1/namespaces': named('team') },
    'the namespace "team"',
  ],
  ['partitions that the token may not list', { '/v1/partitions': 403 }, 'operator:read'],
])('Consul Enterprise with %s is refused with the reason', async (_, answers, reason) => {
  expect(await enterpriseProblem(consul({ ...plain, ...answers }))).toMatch(reason);
});

test.each([
  ['only the default namespace and partition', {}],
  ['a version without partitions', { '/v1/partitions': 404 }],
])('Consul Enterprise with %s is accepted', async (_, answers) => {
  expect(await enterpriseProblem(consul({ ...plain, ...answers }))).toBeUndefined();
});
