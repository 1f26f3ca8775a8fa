import { createSign, generateKeyPairSync } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { sealedBy, sealingKeys } from '../../src/state/acl/secrets.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { rootCertificates } from 'node:tls';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
/** Requests without a token have all permissions, so that the support code works. */
const acl = {
  enabled: true,
  default_policy: 'deny',
  tokens: { initial_management: master, default: master },
};
const reader = { Policies: [{ Name: 'builtin/global-read-only' }] };
const testMsMax = 180_000;

const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
function jwt(): string {
  const text = `${part({ alg: 'RS256' })}.${part({ iat: Math.floor(Date.now() / 1000) })}`;
  return `${text}.${createSign('sha256').update(text).sign(privateKey).toString('base64url')}`;
}

/** Nobody logs in with it, so its host is never asked. */
const kubernetes = {
  Name: 'cluster',
  Type: 'kubernetes',
  Config: { CACert: rootCertificates[0], Host: 'https://127.0.0.1:1', ServiceAccountJWT: jwt() },
};

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

const statusOf = async (gateway: FleetGateway, secret: string): Promise<number> =>
  (await gateway.get(`/v1/agent/self?token=${secret}`)).status;

const shownSecret = async (gateway: FleetGateway, { AccessorID }: Token): Promise<string> =>
  (await gateway.json<Token>(`/v1/acl/token/${AccessorID}`)).SecretID;

/** Those of the texts that stand anywhere in the files of a gateway. */
async function onDisk({ agent }: FleetGateway, texts: readonly string[]): Promise<readonly string[]> {
  const entries = await readdir(agent.dataDir, { recursive: true, withFileTypes: true });
  const files = entries.filter((each) => each.isFile()).map((each) => join(each.parentPath, each.name));
  const all = Buffer.concat(await Promise.all(files.map((file) => readFile(file))));
  return texts.filter((text) => all.includes(text));
}

/** Stops a gateway for a look into its database. */
async function inDatabase<T>(gateway: FleetGateway, look: (store: SqliteStore) => T): Promise<T> {
  await gateway.kill();
  const store = new SqliteStore({ file: join(gateway.agent.dataDir, 'grapevine.db') });
  const found = look(store);
  store.close();
  await gateway.restart();
  return found;
}

describe('a fleet with servers and a gateway that is none', () => {
  let fleet: FleetProcess;
  let host: FleetGateway;
  let token: Token;
  beforeAll(async () => {
    fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu', 'us'], config: { acl } });
    host = await fleet.add({ name: 'host', region: 'us', config: { server: false } });
    await fleet.untilTogether();
    token = await host.json<Token>('/v1/acl/token', reader);
    await host.json('/v1/acl/auth-method', kubernetes);
  }, testMsMax);
  afterAll(() => fleet?.close(), 60_000);

  test(
    'shows secrets at every gateway to those who may see them',
    async () => {
      for (const gateway of fleet.gateways) {
        expect(await shownSecret(gateway, token)).toBe(token.SecretID);
        expect(await gateway.json('/v1/acl/auth-method/cluster')).toMatchObject(kubernetes);
        const listed = await gateway.json<Token[]>(`/v1/acl/tokens?token=${token.SecretID}`);
        expect(new Set(listed.map(({ SecretID }) => SecretID))).toEqual(new Set(['<hidden>']));
      }
    },
    testMsMax,
  );

  test(
    'takes logins and logouts at the gateway that is no server',
    async () => {
      const Config = { JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })] };
      await host.json('/v1/acl/auth-method', { Name: 'idp', Type: 'jwt', Config });
      await host.json('/v1/acl/role', { Name: 'staff', ...reader });
      await host.json('/v1/acl/binding-rule', { AuthMethod: 'idp', BindType: 'role', BindName: 'staff' });
      const login = await host.ask(
        'POST',
        '/v1/acl/login',
        JSON.stringify({ AuthMethod: 'idp', BearerToken: jwt() }),
      );
      const { SecretID } = JSON.parse(login.text) as Token;
      expect(await statusOf(host, SecretID)).toBe(200);
      expect((await host.ask('POST', `/v1/acl/logout?token=${SecretID}`)).text).toBe('true');
      expect(await statusOf(host, SecretID)).toBe(403);
      expect(await onDisk(host, [SecretID])).toEqual([]);
    },
    testMsMax,
  );

  test(
    'leaves nothing on the disk of that gateway that works as a token or opens one',
    async () => {
      const texts = [token.AccessorID, token.SecretID, master, kubernetes.Config.ServiceAccountJWT];
      expect(await onDisk(host, texts)).toEqual([token.AccessorID]);
      const { keys, stored } = await inDatabase(host, (store) => ({
        keys: sealingKeys(store),
        stored: getAcl(store, 'token', token.AccessorID)?.value.secretId ?? '',
      }));
      await fleet.untilTogether();
      expect(keys).toEqual([]);
      for (const text of [stored, ...stored.split(':')]) expect(await statusOf(host, text)).toBe(403);
    },
    testMsMax,
  );

  test(
    "brings its secrets to all servers of another fleet by a server's snapshot",
    async () => {
      const archive = await (await fetch(`${fleet.gateway('g2').agent.url}/v1/snapshot`)).arrayBuffer();
      const other = await FleetProcess.start({
        detectsFailures: true,
        regions: ['eu', 'us'],
        config: { acl },
      });
      try {
        const restored = await fetch(`${other.gateway('g1').agent.url}/v1/snapshot`, {
          method: 'PUT',
          body: archive,
        });
        expect(restored.status).toBe(200);
        for (const gateway of other.gateways) expect(await shownSecret(gateway, token)).toBe(token.SecretID);
      } finally {
        await other.close();
      }
    },
    testMsMax,
  );

  test(
    'shows secrets at a server that came late, also once the others are gone',
    async () => {
      const late = await fleet.add({ name: 'late', region: 'ap' });
      await fleet.until('it has the key', async () => (await shownSecret(late, token)) === token.SecretID);
      await Promise.all(['g1', 'g2'].map((name) => fleet.gateway(name).kill()));
      await fleet.until(
        'it answers for the host',
        async () => (await shownSecret(host, token)) === token.SecretID,
      );
      expect(await late.json('/v1/acl/auth-method/cluster')).toMatchObject(kubernetes);
    },
    testMsMax,
  );

  test(
    'takes tokens without any server, and says why it shows no secrets then',
    async () => {
      await Promise.all(fleet.gateways.filter((each) => each !== host).map((each) => each.kill()));
      expect(await statusOf(host, token.SecretID)).toBe(200);
      expect(await host.json(`/v1/acl/token/self?token=${token.SecretID}`)).toMatchObject({
        SecretID: token.SecretID,
      });
      await fleet.until('it names the reason', async () => {
        const { status, text } = await host.get('/v1/acl/tokens');
        return status === 500 && /^No cluster leader: .*server = true/.test(text);
      });
    },
    testMsMax,
  );
});

// The folder `plain-secrets` has the data directory of a gateway from before release 0.2, with a token and an auth method.
test('plain secrets in the data of an old gateway keep working, and are sealed', async () => {
  const fixture = join(import.meta.dirname, 'plain-secrets');
  const facts = await readFile(join(fixture, 'facts.json'), 'utf8');
  const { encrypt, token } = JSON.parse(facts) as { readonly encrypt: string; readonly token: Token };
  const fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: ['eu'],
    config: { acl },
    encrypt,
  });
  try {
    const g1 = fleet.gateway('g1');
    await g1.kill();
    await g1.restoreData(join(fixture, 'g1'));
    expect(await onDisk(g1, [token.SecretID])).toEqual([token.SecretID]);
    await g1.restart();
    const g2 = await fleet.add({ name: 'g2', region: 'us' });
    await fleet.untilTogether();
    const tokens = [token, await g2.json<Token>('/v1/acl/token', reader)];
    await fleet.until('all are sealed', () =>
      inDatabase(g2, (store) =>
        [
          ...tokens.map(({ AccessorID }) => getAcl(store, 'token', AccessorID)?.value.secretId),
          getAcl(store, 'auth-method', 'cluster')?.value.config,
        ].every((stored = '') => sealedBy(stored) !== undefined),
      ),
    );
    for (const each of tokens) {
      expect(await statusOf(g2, each.SecretID)).toBe(200);
      await fleet.until('it is shown', async () => (await shownSecret(g2, each)) === each.SecretID);
    }
  } finally {
    await fleet.close();
  }
}, 300_000);
