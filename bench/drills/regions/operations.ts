import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { resolverFor } from '../../../test/support/resolver.ts';
import { type FleetAnswer, FleetClient } from '../../../test/support/fleet-client.ts';
import type { Machine, Region } from '../../../test/support/reference/machine.ts';

/** Something that a client does at a host in `us`. It rejects if a request fails or waits. */
export interface Operation {
  readonly name: string;
  /** The other regions that it may depend on, by the list in docs/consistency.md. `eu` owns the root zone. */
  readonly needs: readonly Region[];
  readonly run: () => Promise<unknown>;
}

/** A request that takes longer has waited for something. */
const waitMsMax = 3000;
/** A save without `?stale` first waits for every owner, for up to `rpc_hold_timeout`. */
const saveMsMax = waitMsMax + 7000;

async function ask(
  api: FleetClient,
  request: string,
  body?: unknown,
  status = 200,
  msMax = waitMsMax,
): Promise<FleetAnswer> {
  const [method = '', path] = request.split(' ');
  const text = body === undefined ? undefined : JSON.stringify(body);
  const answer = await api
    .ask(method, `/v1/${path}`, text, AbortSignal.timeout(msMax))
    .catch((cause: unknown) => {
      throw new Error(`${request}: ${String(cause)}`, { cause });
    });
  check(
    answer.status === status && answer.text.trim() !== 'false',
    `${request}: ${answer.status} ${answer.text.slice(0, 200)}`,
  );
  return answer;
}

function check(holds: boolean, otherwise: string): void {
  if (!holds) throw new Error(otherwise);
}

function local(name: string, run: Operation['run']): Operation {
  return { name, needs: [], run };
}

/** Prepares what the operations need, while all regions are well. `inAp` is the query that reaches a key of `ap`. */
export async function operationsAt(host: Machine, inAp: string): Promise<readonly Operation[]> {
  const { api } = host;
  return [
    ...(await keysAndSessions(api)),
    ...(await discovery(host)),
    await login(host),
    local('read the own token', () => ask(api, 'GET acl/token/self')),
    local('fire an event', () => ask(api, 'PUT event/fire/drill')),
    local('save a snapshot', async () => {
      await ask(api, 'GET snapshot?stale');
      await ask(api, 'GET snapshot', undefined, 200, saveMsMax);
    }),
    { name: 'write a key of ap', needs: ['ap'], run: () => ask(api, `PUT kv/ap/k?${inAp}`, 1) },
    { name: 'write a key in no zone', needs: ['eu'], run: () => ask(api, 'PUT kv/service/k', 1) },
    {
      name: 'register an external node',
      needs: ['eu'],
      run: () => ask(api, 'PUT catalog/register', { Node: 'db', Address: '192.0.2.1' }),
    },
    { name: 'create a local token', needs: ['eu'], run: () => ask(api, 'PUT acl/token', { Local: true }) },
    {
      name: '403 for an unknown token',
      needs: ['eu', 'ap'],
      run: () => withToken(host, randomUUID(), (client) => ask(client, 'GET kv/us/k', undefined, 403)),
    },
    {
      name: '404 for renewing an unknown session',
      needs: ['eu', 'ap'],
      run: () => ask(api, `PUT session/renew/${randomUUID()}`, undefined, 404),
    },
    { name: 'list the gossip keys', needs: ['eu', 'ap'], run: () => ask(api, 'GET operator/keyring') },
  ];
}

async function keysAndSessions(api: FleetClient): Promise<readonly Operation[]> {
  const lock = async (key: string): Promise<string> => {
    const { text } = await ask(api, 'PUT session/create', { TTL: '120s' });
    const { ID } = JSON.parse(text) as { ID: string };
    await ask(api, `PUT kv/${key}?acquire=${ID}`);
    return ID;
  };
  const holder = await lock('us/leader');
  return [
    local('own keys: put, get, `?consistent`, txn', async () => {
      await ask(api, 'PUT kv/us/k', randomUUID());
      for (const mode of ['', 'consistent']) await ask(api, `GET kv/us/k?${mode}`);
      await ask(api, 'PUT txn', [{ KV: { Verb: 'set', Key: 'us/txn', Value: btoa(randomUUID()) } }]);
    }),
    local('session: create, lock, renew, destroy, 404', async () => {
      const id = await lock(`us/locks/${randomUUID()}`);
      for (const verb of ['renew', 'destroy']) await ask(api, `PUT session/${verb}/${id}`);
      await ask(api, `PUT session/renew/${id}`, undefined, 404);
    }),
    local('keep one lock throughout', async () => {
      await ask(api, `PUT session/renew/${holder}`);
      check((await ask(api, 'GET kv/us/leader?consistent')).text.includes(holder), 'the lock is lost');
    }),
    local('own session and the list, `?consistent`', async () => {
      for (const path of [`info/${holder}`, 'list']) await ask(api, `GET session/${path}?consistent`);
    }),
    local('read an unknown session', () => ask(api, `GET session/info/${randomUUID()}`)),
  ];
}

async function discovery({ api, address }: Machine): Promise<readonly Operation[]> {
  await ask(api, 'POST query', { Name: 'web', Service: { Service: 'web' } });
  const finds = async (path: string): Promise<void> => {
    const { text, headers } = await ask(api, `GET ${path}`);
    check(text.includes(`"${address}"`), 'the own instance is missing');
    check(headers['x-consul-knownleader'] === 'true', 'KnownLeader: false');
  };
  return [
    local('register a service', () =>
      ask(api, 'PUT agent/service/register', { Name: 'api', Tags: [randomUUID()] }),
    ),
    local('health', () => finds('health/service/web?passing')),
    ...['consistent', 'max_stale=5s'].map((mode) =>
      local(`health, \`?${mode}\``, () => finds(`health/service/web?passing&${mode}`)),
    ),
    local('prepared query', () => finds('query/web/execute')),
    local('DNS', async () =>
      check(
        (await resolverFor(`${address}:8600`, waitMsMax).resolve4('web.service.consul')).includes(address),
        'the own instance is missing',
      ),
    ),
    local('`/v1/status/leader`', async () =>
      check((await ask(api, 'GET status/leader')).text.includes(':'), 'no leader'),
    ),
    local("autopilot's health", () => ask(api, 'GET operator/autopilot/health')),
  ];
}

async function login(host: Machine): Promise<Operation> {
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const Config = { JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })] };
  await host.api.json('/v1/acl/auth-method', { Name: 'idp', Type: 'jwt', Config });
  await host.api.json('/v1/acl/binding-rule', { AuthMethod: 'idp', BindType: 'service', BindName: 'web' });
  const now = Math.floor(Date.now() / 1000);
  const signed = [{ alg: 'RS256' }, { sub: 'drill', iat: now - 60, exp: now + 3600 }]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  const BearerToken = `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`;
  const anonymous = host.client();
  return local('login, logout, 403', async () => {
    const { text } = await ask(anonymous, 'POST acl/login', { AuthMethod: 'idp', BearerToken });
    await withToken(host, (JSON.parse(text) as { SecretID: string }).SecretID, async (client) => {
      await ask(client, 'POST acl/logout');
      await ask(client, 'GET acl/token/self', undefined, 403);
    });
  });
}

function withToken<T>(
  { url }: Machine,
  token: string,
  work: (client: FleetClient) => Promise<T>,
): Promise<T> {
  const client = new FleetClient(url, { token });
  return work(client).finally(() => client.close());
}
