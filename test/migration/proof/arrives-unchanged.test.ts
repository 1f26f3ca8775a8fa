import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Plan } from '../../../migration/operators/plan.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Rng } from '../../sim/lib/rng.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { consulIsAtLeast, describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import { OddData, type Offer } from './odd-data.ts';

jest.setTimeout(300_000);

type Entry = Readonly<Record<string, unknown>>;

const ownFields = new Set(['CreateIndex', 'ModifyIndex', 'Hash']);
const isOdd = (entry: unknown): boolean => /n\d+n|[sS]hared/.test(JSON.stringify(entry));

/** Without indexes, and without the empty fields in which versions of Consul differ. The user's own maps keep theirs. */
function contentOf(value: unknown, field = ''): unknown {
  if (Array.isArray(value))
    return value.length === 0 ? undefined : value.map((each: unknown) => contentOf(each) ?? each);
  if (typeof value !== 'object' || value === null) return value || undefined;
  const isMap = /Meta$|TaggedAddresses$/.test(field);
  const fields = Object.entries(value)
    .map(([name, each]: [string, unknown]) => [name, isMap ? each : contentOf(each, name)] as const)
    .filter(([name, each]) => each !== undefined && !ownFields.has(name));
  return fields.length === 0
    ? undefined
    : Object.fromEntries(fields.map(([name, each]) => [`.${name}`, each]));
}

/** All that the test has written, by the path under which clients read it. */
async function everything(api: FleetClient, withAcls = false): Promise<Record<string, unknown>> {
  const all: Record<string, unknown> = {};
  const read = async <T>(path: string): Promise<T> =>
    api.json<T>(`/v1/${path}${path.includes('?') ? '&' : '?'}consistent`);
  const list = async (path: string, isWanted = isOdd): Promise<readonly Entry[]> => {
    const entries = (await read<Entry[]>(path)).filter(isWanted);
    for (const [at, entry] of entries.entries()) all[`${path} ${at}`] = contentOf(entry);
    return entries;
  };
  for (const path of ['kv/odd/?recurse', 'session/list', 'query']) await list(path);
  for (const { Node } of await list('catalog/nodes')) {
    const name = encodeURIComponent(String(Node));
    all[`catalog/node/${name}`] = contentOf(await read(`catalog/node/${name}`));
    await list(`health/node/${name}`);
  }
  for (const name of Object.keys(await read<object>('catalog/services')).filter(isOdd))
    for (const path of ['health', 'catalog']) await list(`${path}/service/${encodeURIComponent(name)}`);
  if (!withAcls) return all;
  for (const [many, one] of [
    ['policies', 'policy'],
    ['roles', 'role'],
    ['tokens', 'token'],
    ['auth-methods', 'auth-method'],
    ['binding-rules', 'binding-rule'],
  ])
    for (const { ID, AccessorID, Name } of await read<Record<string, string>[]>(`acl/${many}`)) {
      const path = `acl/${one}/${AccessorID ?? ID ?? Name}`;
      // Each version has its own text for the built-in policies.
      if (!path.includes('policy/00000000-')) all[path] = contentOf(await read(path));
    }
  return all;
}

const send = async (api: FleetClient, [method, path, body]: Offer): Promise<string> => {
  const { status, text } = await api.ask(method, `/v1/${path}`, JSON.stringify(body));
  return status === 200 ? 'accepted' : `${status} ${text}`;
};

/** Not every seed makes such a name. */
const nodeWithSlash: Offer = [
  'PUT',
  'catalog/register',
  { Node: 'rack/n0n', Address: '192.0.2.1', Service: { Service: 'shared' } },
];

// These tests share their processes, and each goes on from the one before.
describeRealConsul('whatever Consul accepts', () => {
  let source: ReferenceFleet;
  let fleet: ReferenceFleet;
  let consul: FleetClient;
  let gateway: FleetClient;
  let odd: OddData;
  let registered: Offer[] = [];
  let before: Record<string, unknown>;

  const run = (phase: string): Promise<string> =>
    fleet.run(['migrate', 'run', `-to=${phase}`, '-evidence=2s', '-yes']);
  const nodeOf = ([, , body]: Offer): string => (body as { Node: string }).Node;

  beforeAll(async () => {
    odd = new OddData(new Rng(process.env['GRAPEVINE_SEED'] ?? 'odd'), consulIsAtLeast('1.17'));
    source = await ReferenceFleet.start({ system: 'consul', layout: 'one region', serversMax: 1 });
    consul = must(source.servers[0]).api;
    for (let n = 0; n < 100; n += 1) {
      const registration = odd.registration();
      if ((await send(consul, registration)) === 'accepted') registered.push(registration);
      for (const offer of [odd.key(), ...(n % 4 === 0 ? [odd.query(), ...odd.acls()] : [])])
        await send(consul, offer);
    }
    await consul.json('/v1/catalog/register', nodeWithSlash[2]);
    registered.push(nodeWithSlash);
    fleet = await ReferenceFleet.start({ source, layout: 'one region' });
    gateway = must(fleet.servers.at(-1)).api;
    await eventually(async () => (await gateway.get('/v1/kv/absent')).status === 404);
  });

  afterAll(async () => {
    await fleet?.close();
    await source?.close();
  });

  test('is named by the plan if it cannot be copied, and only for a reason that migration.md lists', async () => {
    const named = async (): Promise<readonly string[]> => {
      const { leftBehind, access } = await gateway.json<Plan>('/v1/grapevine/migration/plan');
      expect([...leftBehind, ...access].filter((line) => /will lose|may fail/.test(line))).toEqual([]);
      return leftBehind
        .filter((line) => line.includes('cannot be copied'))
        .flatMap((line) => line.match(/"(?:[^"\\]|\\.)*"/g) ?? []);
    };
    for (let names = await named(); names.length > 0; names = await named()) {
      for (const name of names) expect(name).toMatch(/^"\/|\/\/|\/\.\.\/|\\t|\\u0001/);
      const serials = names.map((name) => must(/n\d+n/.exec(name))[0]);
      const left = registered.filter((offer) =>
        serials.some((serial) => JSON.stringify(offer).includes(serial)),
      );
      for (const offer of left) await consul.json('/v1/catalog/deregister', { Node: nodeOf(offer) });
      registered = registered.filter((offer) => !left.includes(offer));
    }
    expect(registered.length).toBeGreaterThan(30);
    expect(registered).toContain(nodeWithSlash);
  });

  test('reads the same after the cutover', async () => {
    for (const offer of registered.slice(0, 20)) {
      const { Checks } = offer[2] as { Checks: readonly { CheckID: string }[] };
      await send(
        gateway,
        odd.session(
          nodeOf(offer),
          Checks.map(({ CheckID }) => CheckID),
        ),
      );
    }
    before = await everything(consul);
    await run('cutover');
    expect(await everything(gateway)).toEqual(before);
  });

  test('is accepted by the gateways too, and reads the same on both sides after a rollback', async () => {
    for (const offer of registered.slice(20)) {
      await gateway.json('/v1/catalog/deregister', { Node: nodeOf(offer) });
      await eventually(
        async () => (await consul.json(`/v1/catalog/node/${encodeURIComponent(nodeOf(offer))}`)) === null,
        20_000,
      );
      expect([offer, await send(gateway, offer)]).toEqual([offer, 'accepted']);
    }
    expect(await everything(gateway)).toEqual(before);
    await run('local-reads');
    expect(await everything(consul)).toEqual(before);
  });

  test('reads the same after finish, with Consul off', async () => {
    await run('cutover');
    const withAcls = await everything(consul, true);
    // This test has just read Consul's catalog directly. With a skipped gate the command exits with 1.
    const { stdout } = await fleet.command([
      'migrate',
      'finish',
      '-yes',
      `-from=${must(source.servers[0]).url}`,
      '-skip=consul-servers',
      '-reason=test',
    ]);
    expect(stdout).toContain('In phase final: all keys, the catalog');
    await must(source.servers[0]).kill();
    expect(await everything(gateway, true)).toEqual(withAcls);
    for (const kind of ['kv/', 'session/', 'query', 'acl/role/', 'acl/auth-method/', 'acl/binding-rule/'])
      expect([kind, Object.keys(withAcls).filter((path) => path.startsWith(kind)).length > 3]).toEqual([
        kind,
        true,
      ]);
  });
});
