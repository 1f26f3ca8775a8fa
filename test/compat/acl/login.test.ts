import { createSign, generateKeyPairSync, sign, type KeyObject } from 'node:crypto';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { askJson } from '../../../compat/acl/login/ask-json.ts';
import type { Bound } from '../../../compat/acl/login/binding.ts';
import { LoginMethods } from '../../../compat/acl/login/login-methods.ts';
import type { AclBindingRule } from '../../../src/state/acl/values.ts';

const nowMs = 1_800_000_000_000;
const now = nowMs / 1000;
const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 });
const ec = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const pem = rsa.publicKey.export({ type: 'spki', format: 'pem' });

function part(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString('base64url');
}

function jwt(claims: object, key: KeyObject = rsa.privateKey, header: object = {}): string {
  const alg = key.asymmetricKeyType === 'rsa' ? 'RS256' : 'ES256';
  const text = `${part({ alg, ...header })}.${part({ iat: now, ...claims })}`;
  const signature =
    alg === 'RS256'
      ? createSign('sha256').update(text).sign(key)
      : sign('sha256', Buffer.from(text), { key, dsaEncoding: 'ieee-p1363' });
  return `${text}.${signature.toString('base64url')}`;
}

function rule(more: Partial<AclBindingRule>): AclBindingRule {
  const none = { id: '', description: '', authMethod: 'm', selector: '', bindVarsName: '' };
  return { ...none, bindType: 'service', bindName: 'x', ...more };
}

describe('a login', () => {
  const methods = new LoginMethods(
    askJson,
    () => nowMs,
    (plain) => plain,
  );
  /** Answers by path; what was asked is in `asked`. */
  const answers = new Map<string, (body: string) => object | undefined>();
  const asked: string[] = [];
  let server: Server;
  let url: string;

  beforeAll(async () => {
    server = createServer((req: IncomingMessage, res) => {
      let body = '';
      req.on('data', (chunk: Buffer) => (body += chunk.toString()));
      req.on('end', () => {
        asked.push(`${req.method} ${req.url} ${req.headers.authorization ?? ''}`);
        if (req.url === '/moved') return void res.writeHead(302, { Location: '/keys' }).end();
        const answer = answers.get(req.url ?? '')?.(body);
        res.writeHead(answer === undefined ? 404 : 200).end(JSON.stringify(answer ?? {}));
      });
    });
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  afterAll(() => void server.close());

  /** What the claims give by these rules, or why they give nothing. */
  async function login(
    config: object,
    bearer: string,
    rules: readonly AclBindingRule[] = [],
  ): Promise<unknown> {
    const opened = methods.open({ type: 'jwt', config: JSON.stringify(config) });
    if (!opened.ok) return opened.error;
    try {
      const identity = await opened.value.identify(bearer);
      if (rules.length === 0) return identity.variables;
      const bound = methods.bind(rules, opened.value, identity);
      return bound.ok ? bound.value.map(({ type, name }: Bound) => `${type} ${name}`) : bound.error;
    } catch (error) {
      return (error as Error).message;
    }
  }

  test('takes a token that a configured key has signed, and no other', async () => {
    const config = {
      JWTValidationPubKeys: [pem],
      ClaimMappings: { sub: 'name', '/a/b': 'deep', n: 'number' },
    };
    expect(await login(config, jwt({ sub: 'Bob', a: { b: 'c' }, n: 5 }))).toEqual({
      'value.name': 'Bob',
      'value.deep': 'c',
      'value.number': '5',
    });
    const stranger = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey;
    const unsigned = `${part({ alg: 'none' })}.${part({ iat: now, sub: 'Bob' })}.`;
    const [head, , signature] = jwt({ sub: 'Bob' }).split('.');
    const changed = `${head}.${part({ iat: now, sub: 'Eve' })}.${signature}`;
    for (const bearer of [jwt({ sub: 'Bob' }, stranger), unsigned, changed, jwt({}, ec.privateKey)]) {
      expect(await login(config, bearer)).toBe('no known key successfully validated the token signature');
    }
    expect(await login(config, 'x')).toBe('error parsing token: it is no JWT');
  });

  test('takes every signature that fits a configured key, without a list of algorithms', async () => {
    const own = ec.publicKey.export({ type: 'spki', format: 'pem' });
    expect(await login({ JWTValidationPubKeys: [own] }, jwt({}, ec.privateKey))).toEqual({});
    expect(await login({ JWTValidationPubKeys: [own], JWTSupportedAlgs: ['HS256'] }, '')).toMatch(
      /^Invalid supported/,
    );
  });

  test('takes a token in its time only, with leeway for clocks', async () => {
    const config = { JWTValidationPubKeys: [pem] };
    const strict = { ...config, ClockSkewLeeway: -1, ExpirationLeeway: '-1s' };
    const failed = (why: string): string => `error validating claims: validation failed, ${why}`;
    expect(await login(config, jwt({ exp: now - 50 }))).toEqual({});
    expect(await login(strict, jwt({ exp: now - 50 }))).toBe(failed('token is expired (exp)'));
    expect(await login(config, jwt({ exp: now - 70 }))).toBe(failed('token is expired (exp)'));
    expect(await login(config, jwt({ iat: now - 200 }))).toEqual({});
    expect(await login(config, jwt({ iat: now - 220 }))).toBe(failed('token is expired (exp)'));
    expect(await login(config, jwt({ nbf: now + 70 }))).toBe(failed('token not valid yet (nbf)'));
    expect(await login(config, jwt({ iat: undefined }))).toMatch(/^no issue time/);
  });

  test('takes a token of its issuer for its audience only', async () => {
    const config = { JWTValidationPubKeys: [pem], BoundIssuer: 'i', BoundAudiences: ['a', 'b'] };
    expect(await login(config, jwt({ iss: 'i', aud: ['x', 'b'] }))).toEqual({});
    expect(await login(config, jwt({ iss: 'j', aud: 'a' }))).toMatch(/invalid issuer/);
    expect(await login(config, jwt({ iss: 'i', aud: 'x' }))).toMatch(/does not match any bound audience/);
    expect(await login({ JWTValidationPubKeys: [pem] }, jwt({ aud: 'x' }))).toMatch(/no audiences are bound/);
  });

  test('finds new keys of a server, and does not ask it for every bad token', async () => {
    const first = { ...rsa.publicKey.export({ format: 'jwk' }), kid: 'one' };
    const second = { ...ec.publicKey.export({ format: 'jwk' }), kid: 'two' };
    let keys: object[] = [first];
    let clockMs = nowMs;
    const own = new LoginMethods(
      askJson,
      () => clockMs,
      (plain) => plain,
    );
    answers.set('/keys', () => ({ keys }));
    answers.set('/.well-known/openid-configuration', () => ({ issuer: url, jwks_uri: `${url}/keys` }));
    const config = JSON.stringify({ OIDCDiscoveryURL: url, JWTSupportedAlgs: ['RS256', 'ES256'] });
    const opened = own.open({ type: 'jwt', config });
    if (!opened.ok) throw new Error(opened.error);
    const { identify } = opened.value;
    await identify(jwt({ iss: url, exp: now + 60 }, rsa.privateKey, { kid: 'one' }));
    keys = [first, second];
    const newer = jwt({ iss: url, exp: now + 60 }, ec.privateKey, { kid: 'two' });
    asked.length = 0;
    for (let i = 0; i < 5; i++) await expect(identify(newer)).rejects.toThrow('no known key');
    expect(asked).toEqual([]);
    clockMs += 10_000;
    await identify(newer);
    expect(asked.length).toBe(2);
  });

  describe('by discovery', () => {
    const discovered = (claims: object, more: object = {}, key = rsa.privateKey): Promise<unknown> => {
      const issuer = `${url}/ours`;
      answers.set('/keys', () => ({
        keys: [rsa, ec].map(({ publicKey }) => publicKey.export({ format: 'jwk' })),
      }));
      answers.set('/ours/.well-known/openid-configuration', () => ({
        issuer,
        jwks_uri: `${url}/moved`,
        id_token_signing_alg_values_supported: ['RS256', 'ES256'],
      }));
      return login(
        { OIDCDiscoveryURL: issuer, ...more },
        jwt({ iss: issuer, exp: now + 60, ...claims }, key),
      );
    };

    test.each<[string, object, object, RegExp]>([
      ['of another tenant', { iss: 'https://idp.example/theirs' }, {}, /different provider/],
      [
        'of another tenant that BoundIssuer names',
        { iss: 'theirs' },
        { BoundIssuer: 'theirs' },
        /different provider/,
      ],
      ['without an issuer', { iss: undefined }, {}, /different provider/],
      ['without an expiry', { exp: undefined }, {}, /expired/],
      ['that expired a second ago', { exp: now - 1 }, {}, /expired/],
      ['that is not valid yet', { nbf: now + 301 }, {}, /not valid yet/],
      ['for another audience', { aud: 'x' }, { BoundAudiences: ['consul'] }, /any bound audience/],
      ['with an algorithm that is not listed', {}, { JWTSupportedAlgs: ['ES256'] }, /no known key/],
    ])('refuses a token %s', async (_, claims, config, why) => {
      expect(await discovered(claims, config)).toMatch(why);
    });

    test.each<[string, object, KeyObject]>([
      ['with an audience, if none is bound', { aud: 'x' }, rsa.privateKey],
      [
        'of an issuer whose clock is ahead',
        { iat: now + 200, nbf: now + 200, exp: now + 500 },
        rsa.privateKey,
      ],
      ['with an algorithm that the issuer offers', {}, ec.privateKey],
    ])('takes a token %s', async (_, claims, key) => {
      expect(await discovered(claims, {}, key)).toEqual({});
    });
  });

  test.each([{ BoundIssuer: ['i'] }, { BoundAudiences: { a: 'b' } }, { ClockSkewLeeway: 'soon' }])(
    'is refused if the setting %j has the wrong type',
    async (setting) => {
      expect(await login({ JWTValidationPubKeys: [pem], ...setting }, jwt({}))).toMatch(/wrong type/);
    },
  );

  test.each<[Partial<AclBindingRule>, string]>([
    [{ bindType: 'templated-policy', bindName: 'builtin/${value.name}' }, 'nomad-server'],
    [{ bindType: 'policy', bindName: '${value.name}' }, 'builtin/global-read-only'],
    [{ bindType: 'policy', bindName: '${value.name}' }, 'team/admin'],
  ])('lets no claim choose what Consul would not bind: %j and %s', async (more, sub) => {
    const config = { JWTValidationPubKeys: [pem], ClaimMappings: { sub: 'name' } };
    expect(await login(config, jwt({ sub }), [rule(more)])).toMatch(/^invalid bind name/);
  });

  test.each([
    ['10.0.0.1:6443', 'https://10.0.0.1:6443'],
    ['kubernetes.default.svc', 'https://kubernetes.default.svc'],
    ['[fd00::1]:443', 'https://[fd00::1]:443'],
    ['https://k8s.example/cluster/', 'https://k8s.example/cluster'],
  ])('with the Kubernetes host %s asks %s', async (Host, base) => {
    const unsent = new LoginMethods(
      (target) => Promise.reject(new Error(target)),
      () => nowMs,
      (plain) => plain,
    );
    const config = JSON.stringify({ Host, CACert: 'x', ServiceAccountJWT: 'reviewer' });
    const opened = unsent.open({ type: 'kubernetes', config });
    if (!opened.ok) throw new Error(opened.error);
    await expect(opened.value.identify('x')).rejects.toThrow(
      `${base}/apis/authentication.k8s.io/v1/tokenreviews`,
    );
  });

  test('gets what all matching rules bind, with names of its claims in lower case', async () => {
    const config = {
      JWTValidationPubKeys: [pem],
      ClaimMappings: { sub: 'name' },
      ListClaimMappings: { groups: 'groups' },
    };
    const rules = [
      rule({ bindName: 'svc-${value.name}', selector: '"g" in list.groups' }),
      rule({ bindType: 'role', bindName: 'Staff', selector: 'value.name != Eve' }),
      rule({ bindType: 'node', bindName: 'n', selector: 'value.other == x' }),
    ];
    expect(await login(config, jwt({ sub: 'Bob', groups: ['g'] }), rules)).toEqual([
      'service svc-bob',
      'role staff',
    ]);
    expect(await login(config, jwt({ sub: 'Eve' }), rules)).toEqual([]);
    expect(await login(config, jwt({ sub: 'B b', groups: 'g' }), rules)).toBe('invalid bind name: "svc-b b"');
    const own = { bindType: 'templated-policy', bindName: 'builtin/service', bindVarsName: '${value.name}' };
    expect(await login(config, jwt({ sub: 'Bob' }), [rule(own)])).toEqual([
      'templated-policy builtin/service',
    ]);
    expect(await login(config, jwt({}), [rule(own)])).toBe(
      'validation error for templated policy "builtin/service": name is required',
    );
  });

  test('names what is wrong with a rule before anybody logs in', () => {
    const config = JSON.stringify({ JWTValidationPubKeys: [pem], ClaimMappings: { sub: 'name' } });
    const opened = methods.open({ type: 'jwt', config });
    if (!opened.ok) throw new Error(opened.error);
    const problem = (more: Partial<AclBindingRule>): string | undefined =>
      methods.ruleProblem(rule(more), opened.value);
    expect(problem({ bindName: 'a-${value.name}' })).toBeUndefined();
    expect(problem({ bindName: '${value.nix}' })).toMatch(
      /^invalid BindName or BindVars: .*unknown variable/,
    );
    expect(problem({ bindName: 'a b' })).toMatch(/invalid bind name: "a b"/);
    expect(problem({ bindVarsName: 'x' })).toMatch(/^BindVars cannot be set/);
    expect(problem({ bindType: 'templated-policy', bindName: 'builtin/node' })).toMatch(/name is required/);
    expect(problem({ bindType: 'templated-policy', bindName: 'builtin/nomad-client' })).toBeUndefined();
    expect(problem({ bindType: 'foo' })).toBe('unknown BindType "foo"');
    expect(problem({ selector: 'nix ==' })).toMatch(/^invalid Selector/);
  });

  test('of a service account is what the Kubernetes cluster says of its token', async () => {
    const config = JSON.stringify({ Host: url, CACert: 'x', ServiceAccountJWT: 'reviewer' });
    const opened = methods.open({ type: 'kubernetes', config });
    if (!opened.ok) throw new Error(opened.error);
    answers.set('/apis/authentication.k8s.io/v1/tokenreviews', (body) => {
      const { token } = (JSON.parse(body) as { spec: { token: string } }).spec;
      const user = { username: 'system:serviceaccount:shop:web', uid: 'u' };
      return { status: token === 'good' ? { authenticated: true, user } : { authenticated: false } };
    });
    answers.set('/api/v1/namespaces/shop/serviceaccounts/web', () => ({
      metadata: { annotations: { 'consul.hashicorp.com/service-name': 'frontend' } },
    }));
    asked.length = 0;
    expect((await opened.value.identify('good')).variables).toEqual({
      'serviceaccount.namespace': 'shop',
      'serviceaccount.name': 'frontend',
      'serviceaccount.uid': 'u',
    });
    expect(asked.every((each) => each.endsWith(' Bearer reviewer'))).toBe(true);
    await expect(opened.value.identify('bad')).rejects.toThrow('service account jwt not valid');
  });
});
