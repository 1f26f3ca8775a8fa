import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { templates } from '../../../compat/acl/templates.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { consulIsAtLeast, describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { acceptedSpellings, refusedSpellings, spelledPolicies } from './policy-spellings.ts';

// The same policies, roles and tokens are written to a real Consul and to a gateway. Both are then asked what they allow.

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const numRuns = Number(process.env['GRAPEVINE_CONFORMANCE_RUNS'] ?? 60);
const isCurrent = consulIsAtLeast('1.21');

/** `%` stands for a name of the run's own: Consul caches the policy of an identity, and changes it when it merges rules. */
const questions = [
  ...['', 'a', 'ab', 'abab', 'b', 'app/secret', 'a%'].flatMap((Segment) => [
    ...[
      'agent',
      'event',
      'intention',
      'key',
      'node',
      'service',
      'session',
      ...(isCurrent ? ['query'] : []),
    ].flatMap((Resource) => ['read', 'write'].map((Access) => ({ Resource, Segment, Access }))),
    ...['list', 'write-prefix'].map((Access) => ({ Resource: 'key', Segment, Access })),
  ]),
  ...['acl', 'keyring', 'operator', ...(isCurrent ? ['mesh', 'peering'] : [])].flatMap((Resource) =>
    ['read', 'write'].map((Access) => ({ Resource, Access })),
  ),
];

const datacenters = fc.constantFrom([], [], ['dc1'], ['dc2'], ['dc1', 'dc2']);
const grants = fc.record({
  policies: fc.array(fc.record({ Rules: spelledPolicies, Datacenters: datacenters }), { maxLength: 2 }),
  ServiceIdentities: fc.array(fc.record({ ServiceName: fc.constant('a%'), Datacenters: datacenters }), {
    maxLength: 2,
  }),
  NodeIdentities: fc.array(
    fc.record({ NodeName: fc.constant('a%'), Datacenter: fc.constantFrom('dc1', 'dc2') }),
    { maxLength: 1 },
  ),
  templatedIn: fc.array(datacenters, { maxLength: isCurrent ? 2 : 0 }),
});
const templateNames = [...templates].filter(([, { isRetired }]) => isRetired !== true).map(([name]) => name);
// Consul 1.8.7 merges the datacenters of two identities of one service differently, so it gets at most one.
const withIdentities = (most: number) =>
  grants.map((drawn) =>
    isCurrent ? drawn : { ...drawn, ServiceIdentities: drawn.ServiceIdentities.slice(0, most) },
  );
const drawnToken = fc.record({
  own: withIdentities(1),
  ofRole: withIdentities(0),
  template: fc.constantFrom(...templateNames),
});

describeRealConsul('the verdicts of a gateway', () => {
  describe.each(['deny', 'allow'])('under the default policy %s', (policy) => {
    let agents: readonly AgentProcess[] = [];
    let run = 0;
    let made = 0;

    beforeAll(async () => {
      const config = { acl: { enabled: true, default_policy: policy, tokens: { master, default: master } } };
      agents = await Promise.all([startRealConsul({ config }), startGateway({ config })]);
    }, 90_000);
    afterAll(() => Promise.all(agents.map((agent) => agent.stop())), 60_000);

    /** The responses of Consul and of the gateway. */
    const askBoth = (method: string, path: string, body: object, token = master) =>
      Promise.all(
        agents.map(async ({ url }) => {
          const text = JSON.stringify(body).replaceAll('%', String(run));
          const response = await fetch(url + path, {
            method,
            headers: { 'X-Consul-Token': token },
            body: text,
          });
          return { status: response.status, text: await response.text() };
        }),
      );

    async function make(kind: string, body: object): Promise<void> {
      const responses = await askBoth('PUT', `/v1/acl/${kind}`, body);
      expect(responses.filter(({ status }) => status !== 200)).toEqual([]);
    }

    async function link(kind: 'policy' | 'role', body: object): Promise<object> {
      const Name = `n${++made}`;
      await make(kind, { ...body, Name });
      return { Name };
    }

    /** Makes a token at both. Returns the verdicts of the gateway that are not those of Consul. */
    async function differences(token: object): Promise<readonly string[]> {
      const found: string[] = [];
      const SecretID = `22222222-aaaa-4bbb-8ccc-${String(++made).padStart(12, '0')}`;
      await make('token', { ...token, SecretID });
      for (let at = 0; at < questions.length; at += 64) {
        const responses = await askBoth(
          'POST',
          '/v1/internal/acl/authorize',
          questions.slice(at, at + 64),
          SecretID,
        );
        const [consul = [], gateway = []] = responses.map(({ text }) =>
          (JSON.parse(text) as object[]).map((each) => Object.values(each).join(' ')),
        );
        expect(gateway).toHaveLength(consul.length);
        found.push(...gateway.filter((verdict, i) => verdict !== consul[i]));
      }
      return found;
    }

    test(
      'are those of Consul for random policies, identities, templates and datacenters',
      async () => {
        const sameVerdicts = fc.property(drawnToken, async ({ own, ofRole, template }) => {
          run++;
          const [token, role] = await Promise.all(
            [own, ofRole].map(async ({ policies, templatedIn, ...identities }) => ({
              ...identities,
              Policies: await Promise.all(policies.map((each) => link('policy', each))),
              ...(templatedIn.length > 0 && {
                TemplatedPolicies: templatedIn.map((Datacenters) => ({
                  TemplateName: template,
                  TemplateVariables: { name: 'a%' },
                  Datacenters,
                })),
              }),
            })),
          );
          expect(await differences({ ...token, Roles: [await link('role', role ?? {})] })).toEqual([]);
        });
        await fc.assert(sameVerdicts, { numRuns });
      },
      2000 * numRuns,
    );

    test('are those of Consul for the policy global-management', async () => {
      expect(await differences({ Policies: [{ Name: 'global-management' }] })).toEqual([]);
    });

    test.each(acceptedSpellings)('are those of Consul for %s', async (Rules) => {
      expect(await differences({ Policies: [await link('policy', { Rules })] })).toEqual([]);
    });

    describeRealConsul(
      'with a current Consul',
      () => {
        test.each(templateNames)('are those of Consul for %s', async (TemplateName) => {
          run++;
          expect(
            await differences({
              TemplatedPolicies: [{ TemplateName, TemplateVariables: { name: 'a%' } }],
            }),
          ).toEqual([]);
        });

        test.each(refusedSpellings)('refuse %s', async (Rules, refusal) => {
          const refused = { status: 500, text: expect.stringContaining(refusal) };
          expect(await askBoth('PUT', '/v1/acl/policy', { Name: 'refused', Rules })).toEqual([
            refused,
            refused,
          ]);
        });
      },
      '1.21',
    );
  });
});
