import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { TokenCache } from '../../../compat/acl/token-cache.ts';
import type { SourceAsker } from '../../../migration/consul/proxy/source-proxy.ts';
import { SourceTokens } from '../../../migration/acl/source-tokens.ts';
import { catalogRoutes } from '../../../compat/routes/catalog/catalog.ts';
import { consoleRoutes } from '../../../compat/routes/catalog/console.ts';
import { healthRoutes } from '../../../compat/routes/catalog/health.ts';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import { sessionRoutes } from '../../../compat/routes/session/session.ts';
import { txnRoutes } from '../../../compat/routes/txn/txn.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { HttpFixture } from '../http/http-fixture.ts';
import { contents, gist, policyTexts, reads, writes } from './permissions-requests.ts';
import { consulOver } from '../../support/live-gateway.ts';

jest.setTimeout(180_000);

describeRealConsul('what a token shows and changes', () => {
  const management = '5b3d5e1c-0000-4000-8000-00000000eeee';
  let consul: RealConsul;
  let gateway: HttpFixture;

  const atConsul = async (method: string, path: string, body: unknown, token = management) => {
    const response = await fetch(`${consul.url}${path}`, {
      method,
      headers: { 'X-Consul-Token': token },
      ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
    });
    return { status: response.status, text: await response.text() };
  };

  const atGateway = async (method: string, path: string, body: unknown, token = management) => {
    const response = await fetch(`http://127.0.0.1:${gateway.port}${path}`, {
      method,
      headers: { 'X-Consul-Token': token },
      ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
    });
    return { status: response.status, text: await response.text() };
  };

  beforeAll(async () => {
    consul = await startRealConsul({
      config: {
        acl: { enabled: true, default_policy: 'deny', tokens: { master: management, default: management } },
      },
    });
    const asker: SourceAsker = {
      ask: async ({ method, path, token, body: sent }) => {
        const response = await fetch(`${consul.url}${path}`, {
          method,
          headers: { 'X-Consul-Token': token },
          body: sent ?? null,
        });
        const body = Buffer.from(await response.arrayBuffer());
        const header = (name: string): string | undefined => response.headers.get(name) ?? undefined;
        return { kind: 'answer', status: response.status, header, body };
      },
    };
    const tokens = new TokenCache({
      store: new SourceTokens(consulOver(asker, management)),
      datacenter: 'dc1',
      defaultPolicy: 'deny',
      keyListPolicy: false,
      tokenTtlMs: 30_000,
      policyTtlMs: 30_000,
      roleTtlMs: 30_000,
      downPolicy: 'extend-cache',
      monoMs: () => performance.now(),
      expiryClockMs: () => Date.now(),
      sleep: () => new Promise(() => {}),
    });
    gateway = new HttpFixture({
      routes: [
        ...kvRoutes,
        ...catalogRoutes,
        ...healthRoutes,
        ...sessionRoutes,
        ...txnRoutes,
        ...consoleRoutes,
      ],
      dispatcher: {
        access: { defaultPolicy: 'deny', defaultToken: '', resolve: (secret) => tokens.resolve(secret) },
      },
    });
    await gateway.open();
    for (const [method, path, body] of contents) {
      const both = await Promise.all([atConsul(method, path, body), atGateway(method, path, body)]);
      expect(both.filter(({ status }) => status !== 200)).toEqual([]);
    }
  });
  afterAll(async () => {
    await gateway.close();
    await consul.stop();
  });

  test('a gateway shows and changes neither more nor less than Consul, whatever the policy', async () => {
    let made = 0;
    await fc.assert(
      fc.property(policyTexts, async (text) => {
        const policy = await atConsul('PUT', '/v1/acl/policy', { Name: `p${(made += 1)}`, Rules: text });
        const { ID } = JSON.parse(policy.text) as { readonly ID: string };
        const created = await atConsul('PUT', '/v1/acl/token', { Policies: [{ ID }] });
        const { SecretID: token } = JSON.parse(created.text) as { readonly SecretID: string };
        const requests = [...reads.map((path) => ['GET', path, undefined] as const), ...writes];
        for (const [method, path, body] of requests) {
          const there = await atConsul(method, path, body, token);
          const here = await atGateway(method, path, body, token);
          expect([method, path, gist(here.status, here.text)]).toEqual([
            method,
            path,
            gist(there.status, there.text),
          ]);
        }
      }),
      { numRuns: 30 },
    );
  });
});
