import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { contents, gist, policyTexts, reads, writes } from './permissions-requests.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const testMsMax = 240_000;

/** How a token gets its permissions. */
const grants = fc.record({
  own: policyTexts,
  ofRole: fc.option(policyTexts),
  service: fc.option(fc.constantFrom('a', 'ab', 'b')),
});

describeRealConsul("what a fleet's own token shows and changes", () => {
  let agents: readonly AgentProcess[] = [];

  /** The same request to both; answers what each says. */
  const askBoth = (method: string, path: string, body: unknown, token = master): Promise<readonly Said[]> =>
    Promise.all(
      agents.map(async ({ url }) => {
        const response = await fetch(`${url}${path}`, {
          method,
          headers: { 'X-Consul-Token': token },
          ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
        });
        return { status: response.status, text: await response.text() };
      }),
    );
  const makeAtBoth = async (path: string, body: object): Promise<void> => {
    const answers = await askBoth('PUT', path, body);
    if (answers.some(({ status }) => status !== 200)) throw new Error(JSON.stringify(answers));
  };

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny', tokens: { master, default: master } };
    agents = await Promise.all([startRealConsul({ config: { acl } }), startGateway({ config: { acl } })]);
    for (const [method, path, body] of contents) {
      expect((await askBoth(method, path, body)).map(({ status }) => status)).toEqual([200, 200]);
    }
  }, testMsMax);
  afterAll(() => Promise.all(agents.map((agent) => agent.stop())), 60_000);

  test(
    'is neither more nor less than at Consul, whatever its policies, roles and identities',
    async () => {
      let made = 0;
      await fc.assert(
        fc.property(grants, async ({ own, ofRole, service }) => {
          const [Name, SecretID] = [`p${(made += 1)}`, randomUUID()];
          await makeAtBoth('/v1/acl/policy', { Name, Rules: own });
          if (ofRole !== null) {
            await makeAtBoth('/v1/acl/policy', { Name: `${Name}-role`, Rules: ofRole });
            await makeAtBoth('/v1/acl/role', { Name, Policies: [{ Name: `${Name}-role` }] });
          }
          await makeAtBoth('/v1/acl/token', {
            SecretID,
            Policies: [{ Name }],
            Roles: ofRole === null ? [] : [{ Name }],
            ServiceIdentities: service === null ? [] : [{ ServiceName: service }],
          });
          for (const [method, path, body] of [
            ...reads.map((each) => ['GET', each, undefined] as const),
            ...writes,
          ]) {
            const [there, here] = (await askBoth(method, path, body, SecretID)).map((said) =>
              gist(said.status, said.text),
            );
            expect([method, path, here]).toEqual([method, path, there]);
          }
        }),
        { numRuns: 20 },
      );
    },
    testMsMax,
  );
});

interface Said {
  readonly status: number;
  readonly text: string;
}
