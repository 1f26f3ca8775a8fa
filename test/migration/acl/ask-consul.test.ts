import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { readSourceAcl } from '../../../migration/acl/read-acl.ts';
import { judgeDatacenter, judgeEdition, readSourceTraits } from '../../../migration/gates/source-gates.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { AclCluster, anonymousId, root } from './acl-cluster.ts';

jest.setTimeout(120_000);

const green = { state: 'green', detail: expect.stringContaining('agree') };
const readsKeys = 'key_prefix "" { policy = "read" }';

/** Policies of every shape, for tokens that the gateway and Consul must agree on. */
const policies = [
  `${readsKeys} key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" }`,
  'key_prefix "a/" { policy = "list" } service_prefix "" { policy = "read" } service "db" { policy = "deny" }',
  '{"node_prefix":{"web-":{"policy":"write"}},"session":{"web-1":{"policy":"write"}},"operator":"read"}',
  'query_prefix "" { policy = "read" } event "deploy" { policy = "write" } agent_prefix "" { policy = "deny" } acl = "read"',
];

describeRealConsul('servers that deny by default and have enable_key_list_policy', () => {
  const cluster = new AclCluster();
  const clients = {
    'a client without default_policy': { acl: { enabled: true } },
    'a client that allows, with a default token': {
      acl: { enabled: true, default_policy: 'allow', down_policy: 'allow', tokens: { default: root } },
    },
    'a client without ACLs': {},
  };
  const withAcls = [
    'server',
    'a client without default_policy',
    'a client that allows, with a default token',
  ];
  beforeAll(() => cluster.start({ default_policy: 'deny', enable_key_list_policy: true }, clients));
  afterEach(() => cluster.grantAnonymous(''));
  afterAll(() => cluster.stop());

  describe.each([...withAcls, 'a client without ACLs'])('asked through %s', (agent) => {
    test.each([
      '',
      readsKeys,
      'key_prefix "" { policy = "write" } operator = "read"',
      '{"Key_Prefix":{"service":{"policy":"deny"},"":{"policy":"write"}},"operator":"read"}',
    ])('are found to deny when the anonymous token has the rules %j', async (rules) => {
      await cluster.grantAnonymous(rules);
      expect(await readSourceAcl(cluster.gateway(agent).context.consul)).toBe('deny');
    });
  });

  describe.each(withAcls)('a gateway whose source is %s', (agent) => {
    test.each([undefined, 'off', 'allow', 'deny'] as const)(
      'denies from its first request on, with %s in its data directory',
      async (stored) => {
        const permissions = await cluster.gateway(agent, stored && { stored }).permissions('');
        expect(permissions.allows('key', 'app/secret', 'read')).toBe(false);
      },
    );

    test('requires the permission to list, also if the migration token lacks agent:read', async () => {
      const [own, reader] = [await cluster.token('acl = "read"'), await cluster.token(readsKeys)];
      const permissions = await cluster.gateway(agent, { token: own.secret }).permissions(reader.secret);
      expect([permissions.allows('key', 'a', 'read'), permissions.allowsKeyList('a')]).toEqual([true, false]);
    });
  });

  test.each(['allow', 'deny'] as const)(
    'while Consul is silent, down_policy = "%s" changes no permission',
    async (downPolicy) => {
      const gateway = cluster.gateway('server', { stored: 'deny', acl: { downPolicy, tokenTtlMs: 0 } });
      const { secret } = await cluster.token(readsKeys);
      const mayRead = async (token: string): Promise<boolean> =>
        (await gateway.permissions(token)).allows('key', 'a', 'read');
      expect([await mayRead(secret), await mayRead('')]).toEqual([true, false]);
      gateway.proxy.ask = () => Promise.resolve({ kind: 'unknown', why: 'ECONNRESET' });
      expect([await mayRead(secret), await mayRead('')]).toEqual([true, false]);
      await expect(mayRead('made-up')).rejects.toThrow('ECONNRESET');
    },
  );

  test('a token that logs out before any one request of its comparison is no difference', async () => {
    for (let nth = 1, isRevoked = true; isRevoked; nth++) {
      const [gateway, token] = [cluster.gateway('server'), await cluster.token(readsKeys)];
      await gateway.permissions(token.secret);
      const ask = gateway.proxy.ask.bind(gateway.proxy);
      let left = nth;
      jest.spyOn(gateway.proxy, 'ask').mockImplementation(async (question) => {
        if (question.token === token.secret && --left === 0)
          await fetch(`${cluster.url('server')}/v1/acl/token/${token.accessor}?token=${root}`, {
            method: 'DELETE',
          });
        return ask(question);
      });
      expect([nth, await gateway.gate()]).toMatchObject([nth, green]);
      isRevoked = left <= 0;
      expect(isRevoked || nth > 3).toBe(true);
    }
  });

  test('a gateway whose source has no ACLs lets nobody in, and names the remedy', async () => {
    const { access } = cluster.gateway('a client without ACLs', { stored: 'off' });
    expect(await access.resolve('')).toEqual({
      kind: 'unavailable',
      message: expect.stringContaining('name a server'),
    });
  });

  test.each([
    ['with agent:read', 'agent_prefix "" { policy = "read" }'],
    ['without any permission', 'key "a" { policy = "read" }'],
  ])('another name of the datacenter is a red gate, for a migration token %s', async (_, rules) => {
    const { context } = cluster.gateway('server', { token: (await cluster.token(rules)).secret });
    const sourceTraits = await readSourceTraits({
      ...context,
      phases: Object.assign(context.phases, { source: undefined }),
    });
    expect(judgeDatacenter(sourceTraits)).toEqual({
      state: 'red',
      detail: expect.stringContaining('-datacenter=prod'),
    });
    expect(judgeEdition(sourceTraits).state).toBe('green');
  });

  describe('the gate acl-verdicts', () => {
    test.each([
      `${readsKeys} Key_Prefix "a/" { policy = "deny" }`,
      '{"key_prefix":{"a/":{"policy":"deny"}},"key_prefix":{"":{"policy":"read"}}}',
      'service_prefix "" { Policy = "read" } SERVICE "db" { policy = "deny" }',
    ])('is green for the unusual spelling %s', async (rules) => {
      expect(await cluster.gateway('server').gate((await cluster.token(rules)).secret)).toMatchObject(green);
    });

    test.each(['server', 'a client without default_policy'])(
      'is green for ordinary policies through %s',
      async (agent) => {
        const tokens = await Promise.all(policies.map((rules) => cluster.token(rules)));
        expect(await cluster.gateway(agent).gate(root, ...tokens.map(({ secret }) => secret))).toMatchObject(
          green,
        );
      },
    );

    test('is green for policies and identities that are scoped to a datacenter', async () => {
      const { secret } = await cluster.token({
        Policies: [
          await cluster.policy(readsKeys, ['prod']),
          await cluster.policy('key "a" { policy = "write" }', ['dc1']),
        ],
        ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc1'] }],
        NodeIdentities: [{ NodeName: 'host', Datacenter: 'prod' }],
      });
      expect(await cluster.gateway('server').gate(secret)).toMatchObject(green);
    });

    test('covers a gateway without a source of its own', async () => {
      const { secret, accessor } = await cluster.token(readsKeys);
      const gate = await cluster.gateway('server', { viaPeer: true }).gate(secret);
      expect(gate).toMatchObject(green);
      expect(gate.unchecked).not.toContain(accessor);
    });

    test('lists the tokens that no gateway has seen, and no secret', async () => {
      const [seen, unseen] = [await cluster.token(readsKeys), await cluster.token(readsKeys)];
      const gate = await cluster.gateway('server').gate(seen.secret);
      expect(gate.detail).toMatch('Not checked');
      expect([seen.accessor, unseen.accessor, anonymousId].map((id) => gate.unchecked?.includes(id))).toEqual(
        [false, true, false],
      );
      expect(JSON.stringify(gate)).not.toMatch(new RegExp(`${seen.secret}|${root}`));
    });

    test('is red while the agent has a default token that the gateways lack', async () => {
      const agent = 'a client that allows, with a default token';
      expect(await cluster.gateway(agent).gate()).toMatchObject({
        state: 'red',
        detail: expect.stringMatching(
          /^requests without a token .*Consul allows, gateway denies.*acl\.tokens\.default/,
        ),
      });
      expect(await cluster.gateway(agent, { acl: { defaultToken: root } }).gate()).toMatchObject(green);
    });

    test('only warns of that default token while no HTTP client relies on it', async () => {
      const gateway = cluster.gateway('a client that allows, with a default token', {
        hasTokenlessClients: false,
      });
      expect(await gateway.gate()).toMatchObject({
        ...green,
        warns: true,
        detail: expect.stringContaining('DNS'),
      });
    });

    test.each([
      ['extend-cache', false],
      ['extend-cache', true],
      ['deny', false],
      ['allow', false],
    ] as const)(
      'is unknown whichever request gets no response, with the down policy %s (through a peer: %s)',
      async (downPolicy, viaPeer) => {
        const { secret } = await cluster.token(readsKeys);
        const states = new Set<string>();
        for (let lost = 1; ; lost++) {
          const gateway = cluster.gateway('server', { viaPeer, stored: 'deny', acl: { downPolicy } });
          await gateway.permissions(secret);
          const ask = gateway.proxy.ask.bind(gateway.proxy);
          let sent = 0;
          // A failed comparison is made again, so the repetition of that request is lost too.
          let unanswered = '';
          gateway.proxy.ask = (question) => {
            const request = `${question.path} ${question.token}`;
            if (++sent === lost) unanswered = request;
            return request === unanswered
              ? Promise.resolve({ kind: 'unknown', why: 'ECONNRESET' })
              : ask(question);
          };
          const { state } = await gateway.gate();
          gateway.proxy.close();
          if (sent < lost) break;
          states.add(state);
        }
        expect([...states]).toEqual(['unknown']);
      },
    );

    test('is red for a policy that the gateway cannot parse', async () => {
      const { secret } = await cluster.token(readsKeys);
      const gateway = cluster.gateway('server');
      const ask = gateway.proxy.ask.bind(gateway.proxy);
      gateway.proxy.ask = async (question) => {
        const answer = await ask(question);
        if (answer.kind !== 'answer' || !question.path.startsWith('/v1/acl/policy/')) return answer;
        return { ...answer, body: Buffer.from(answer.body.toString().replace('}', '')) };
      };
      expect(await gateway.gate(secret)).toMatchObject({
        state: 'red',
        detail: expect.stringMatching(/gateway denies \(policy .*Rewrite the policy/),
      });
    });

    test('is unknown if the migration token may not read policies', async () => {
      const { secret } = await cluster.token(readsKeys);
      expect((await cluster.gateway('server', { token: secret }).gate(secret)).state).toBe('unknown');
    });
  });

  describeRealConsul(
    'with templated policies',
    () => {
      test('the gate acl-verdicts is green for a template with a variable', async () => {
        const TemplatedPolicies = [{ TemplateName: 'builtin/service', TemplateVariables: { Name: 'db' } }];
        const role = await cluster.put('/v1/acl/role', { Name: 'db', TemplatedPolicies });
        const tokens = [
          await cluster.token({ TemplatedPolicies }),
          await cluster.token({ Roles: [{ ID: role['ID'] }] }),
        ];
        expect(await cluster.gateway('server').gate(...tokens.map(({ secret }) => secret))).toMatchObject(
          green,
        );
      });
    },
    '1.17',
  );
});

describeRealConsul('servers that allow by default', () => {
  describe.each([true, false])('with enable_key_list_policy = %s', (isOn) => {
    const cluster = new AclCluster();
    const client = { acl: { enabled: true, default_policy: 'deny', enable_key_list_policy: !isOn } };
    beforeAll(() => cluster.start({ default_policy: 'allow', enable_key_list_policy: isOn }, { client }));
    afterEach(() => cluster.grantAnonymous(''));
    afterAll(() => cluster.stop());

    test.each([
      ['client', '', 'allow'],
      ['client', 'key_prefix "" { policy = "deny" }', 'allow'],
      ['client', 'operator = "deny"', 'allow'],
      ['server', 'key_prefix "" { policy = "deny" } operator = "deny"', 'allow'],
      ['client', 'key_prefix "" { policy = "deny" } operator = "deny"', 'deny'],
    ])(
      'the default through a %s, when the anonymous token has the rules %j, is taken for %s',
      async (agent, rules, expected) => {
        await cluster.grantAnonymous(rules);
        expect(await readSourceAcl(cluster.gateway(agent).context.consul)).toBe(expected);
      },
    );

    test.each([readsKeys, 'key_prefix "a/" { policy = "deny" }'])(
      'a token with %j lists as at the servers',
      async (rules) => {
        const gateway = cluster.gateway('client');
        await gateway.permissions(root);
        expect((await gateway.permissions((await cluster.token(rules)).secret)).allowsKeyList('a/')).toBe(
          !isOn,
        );
      },
    );

    test.each(['server', 'client'])('the gate acl-verdicts is green through a %s', async (agent) => {
      const tokens = await Promise.all(policies.map((rules) => cluster.token(rules)));
      expect(await cluster.gateway(agent).gate(...tokens.map(({ secret }) => secret))).toMatchObject(green);
    });

    test('a disagreement names the accessor, the resource and both verdicts', async () => {
      const { secret, accessor } = await cluster.token('key "app/secret" { policy = "deny" }');
      const { state, detail } = await cluster
        .gateway('server', { stored: 'deny', acl: { defaultToken: secret } })
        .gate();
      expect(state).toBe('red');
      expect(detail).toMatch(
        new RegExp(`^token ${accessor}, key:read on "[^"]+": Consul allows, gateway denies`),
      );
    });
  });
});
