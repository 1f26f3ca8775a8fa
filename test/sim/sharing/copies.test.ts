import { describe, expect, test } from '@jest/globals';
import { defaultBudgets } from '../../../src/sharing/budgets.ts';
import { fetchRowsMax } from '../../../src/sharing/messages.ts';
import { aclKey, findAcl, getAcl, isOver, type AclToken } from '../../../src/state/acl/values.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { aclFeed, followOfServices, servicesFeed } from '../../../src/state/sharing/settings.ts';
import { decodeValue, encodeValue } from '../../../src/state/values.ts';
import { addPolicy, backUp, bootstrap, has, keysOf, putToken, register, share } from './operators.ts';
import { valueBytesMax, World, type Datacenter } from './world.ts';

const global = keysOf('global/');

/** A home that shares `global/`, the service `web` and its ACLs, and a datacenter that follows all of that. */
async function pair(
  budgets = defaultBudgets,
): Promise<{ world: World; home: Datacenter; follower: Datacenter }> {
  const world = new World(2, budgets);
  const [home, follower] = [world.datacenter(0), world.datacenter(1)];
  bootstrap(home);
  home.put('global/a', 'one');
  share(home, ['global/'], true);
  follower.follow(home, aclFeed, global, servicesFeed);
  await world.run(2000);
  return { world, home, follower };
}

function keys({ view }: Datacenter, kind: Kind = Kind.kv): readonly string[] {
  return [...view.range(kind, '', undefined)].flatMap(({ key, value }) => (value === null ? [] : key));
}

describe('budgets', () => {
  test('beyond its rate a copy ages, and then catches up', async () => {
    const { world, home, follower } = await pair();
    for (let n = 0; n < 1500; n++) home.put(`global/${n}`, 'x');
    await world.run(4000);
    expect(keys(follower).length).toBeGreaterThan(600);
    expect(keys(follower).length).toBeLessThanOrEqual(1 + 5 * 200);
    expect(follower.ageMs(home, global)).toBeGreaterThan(4000);
    await world.run(6000);
    expect(keys(follower)).toEqual(keys(home));
    expect(follower.ageMs(home, global)).toBeLessThan(2000);
  });

  test('a full copy takes only deletions and names the setting, while revocations go on', async () => {
    const { world, home, follower } = await pair({
      ...defaultBudgets,
      per_home: { ...defaultBudgets.per_home, rows: 10 },
    });
    const token = putToken(home, []);
    for (let n = 0; n < 30; n++) home.put(`global/n${n}`, 'x');
    await world.run(3000);
    expect([keys(follower).length, has(follower.view, 'token', token)]).toEqual([10, true]);
    const problem = expect.stringContaining('sharing.per_home.max_rows = 10');
    expect(follower.progress(home, global)).toMatchObject({ problem, budgetUse: 1 });
    home.do({ kind: 'kv-delete', key: 'global/a' });
    home.do({ kind: 'acl-delete', table: 'token', id: token });
    await world.run(3000);
    expect([keys(follower).includes('global/a'), has(follower.view, 'token', token)]).toEqual([false, false]);
    home.do({ kind: 'kv-delete-tree', prefix: 'global/n1' });
    home.do({ kind: 'kv-delete-tree', prefix: 'global/n2' });
    await world.run(4000);
    expect([keys(follower), follower.progress(home, global)?.problem]).toEqual([keys(home), '']);
  });
});

describe('a bad row', () => {
  test('is fetched once, skipped and counted, and the earlier version stays', async () => {
    const { world, home, follower } = await pair();
    home.put('global/a', 'x'.repeat(valueBytesMax + 1));
    await world.run(4000);
    expect(world.sent.filter((key) => key === 'global/a')).toHaveLength(2);
    expect(follower.writer.state.text('global/a')).toBe('e');
    const skippedWhy = expect.stringContaining('kv_max_value_size');
    expect(follower.progress(home, global)).toMatchObject({ skipped: 1, skippedWhy, problem: '' });
    home.do({ kind: 'kv-delete', key: 'global/a' });
    await world.run(2000);
    expect([keys(follower), follower.progress(home, global)?.skipped]).toEqual([[], 0]);
  });

  test('keeps out the tokens that link to it, until it is fixed', async () => {
    const { world, home, follower } = await pair();
    const id = addPolicy(home, '#'.repeat(1024 * 1024 + 1));
    const token = putToken(home, [id]);
    await world.run(3000);
    expect([has(follower.view, 'token', token), follower.progress(home, aclFeed)?.skipped]).toEqual([
      false,
      2,
    ]);
    home.do({
      kind: 'acl-policy-put',
      isNew: false,
      policy: { id, name: id, description: '', rules: '', datacenters: [] },
    });
    await world.run(3000);
    expect([has(follower.view, 'token', token), follower.progress(home, aclFeed)?.skipped]).toEqual([
      true,
      0,
    ]);
  });

  test.each<[string, Partial<AclToken>]>([
    ['a plain secret', { secretId: 'plain' }],
    ['another id', { accessorId: '00000000-0000-0000-0000-0000000000aa' }],
    ['the flag local', { local: true }],
    ['a malformed identity', { serviceIdentities: [{ name: 7 } as never] }],
  ])('is a token with %s', async (_, change) => {
    const { world, home, follower } = await pair();
    home.tamper = (reply) => ({
      ...reply,
      rows: reply.rows.map(({ key, value }) => ({
        key,
        value: encodeValue({ ...decodeValue(value), ...change }),
      })),
    });
    const token = putToken(home, []);
    await world.run(1500);
    expect([has(follower.view, 'token', token), follower.progress(home, aclFeed)?.skipped]).toEqual([
      false,
      1,
    ]);
  });
});

describe('copied ACLs', () => {
  test('have digests for secrets, and no local token', async () => {
    const { world, home, follower } = await pair();
    const [shared, local] = [putToken(home, []), putToken(home, [], { local: true })];
    await world.run(1000);
    expect(findAcl(follower.view, 'token', `secret-${shared}`)?.value.secretId).toMatch(
      /^sealed:[\w-]{43}:none:A+$/,
    );
    expect(world.sent).not.toContain(aclKey('token', local));
  });

  test('get no token before its policy, although a copy takes several fetches', async () => {
    const world = new World(2);
    const [home, follower] = [world.datacenter(0), world.datacenter(1)];
    bootstrap(home);
    share(home, [], true);
    const links = Array.from({ length: fetchRowsMax }, () => addPolicy(home)).map(
      (policy) => [putToken(home, [policy]), policy] as const,
    );
    const early = new Set<string>();
    world.onCommit = ({ datacenter, isWriter }) => {
      if (datacenter !== follower || !isWriter) return;
      for (const [token, policy] of links)
        if (has(follower.view, 'token', token) && !has(follower.view, 'policy', policy)) early.add(token);
    };
    follower.follow(home, aclFeed);
    await world.run(20_000);
    const missing = links.filter(([token]) => !has(follower.view, 'token', token));
    expect([early.size, missing.length]).toEqual([0, 0]);
  });

  test('take a token whose policy is missing at home too', async () => {
    const { world, home, follower } = await pair();
    const policy = addPolicy(home);
    const token = putToken(home, [policy]);
    for (const { state } of home.gateways)
      state.store.transact(() => state.store.remove(Kind.acl, aclKey('policy', policy)));
    await world.run(2000);
    expect([has(follower.view, 'token', token), has(follower.view, 'policy', policy)]).toEqual([true, false]);
  });

  test('unlink local tokens from a policy that the home has deleted', async () => {
    const { world, home, follower } = await pair();
    const id = addPolicy(home);
    await world.run(1000);
    const local = putToken(follower, [id], { local: true });
    home.do({ kind: 'acl-delete', table: 'policy', id });
    await world.run(2000);
    expect(getAcl(follower.view, 'token', local)?.value.policies).toEqual([]);
  });

  test('keep a login token when a local auth method of the same name is deleted', async () => {
    const { world, home, follower } = await pair();
    const method = {
      name: 'idp',
      type: 'jwt',
      displayName: '',
      description: '',
      maxTokenTtlNs: 0,
      tokenLocality: '',
      config: '',
    };
    for (const each of [home, follower]) each.do({ kind: 'acl-auth-method-put', method });
    const id = putToken(home, [], { authMethod: 'idp' });
    await world.run(1000);
    follower.do({ kind: 'acl-delete', table: 'auth-method', id: 'idp' });
    const token = getAcl(follower.view, 'token', id)?.value;
    expect(token && isOver(follower.view, token, 0)).toBe(false);
  });

  test('catch up on demand with a token that was made a moment ago', async () => {
    const { world, home, follower } = await pair();
    const token = putToken(home, [addPolicy(home)]);
    const found = follower.writer.follower
      .catchUp('dc0/acl/')
      .then((problem) => problem ?? has(follower.view, 'token', token));
    await world.run(500);
    expect(await found).toBe(true);
  });
});

test('a restore at the follower leaves its copies as they are', async () => {
  const { world, home, follower } = await pair();
  const revoked = putToken(home, []);
  await world.run(1000);
  const restore = backUp(follower);
  home.do({ kind: 'acl-delete', table: 'token', id: revoked });
  home.put('global/b', 'two');
  follower.put('own', 'x');
  await world.run(1000);
  follower.do(restore);
  expect([keys(follower), has(follower.view, 'token', revoked)]).toEqual([['global/a', 'global/b'], false]);
});

test('an ended share deletes nothing, and the copy ages', async () => {
  const { world, home, follower } = await pair();
  home.do({ kind: 'share', stop: true, keys: ['global/'], services: [], acl: false });
  await world.run(6000);
  expect([keys(follower), follower.progress(home, global)?.problem]).toEqual([
    ['global/a'],
    expect.stringContaining('does not share'),
  ]);
  expect(follower.ageMs(home, global)).toBeGreaterThan(4000);
});

test('a restarted follower still says that the home is silent, until a comparison succeeds', async () => {
  const { world, home, follower } = await pair();
  const problem = (): string | undefined => follower.progress(home, global)?.problem;
  for (const gateway of home.gateways) gateway.isCut = true;
  await world.run(5000);
  follower.writer.restart();
  await world.run(500);
  expect(problem()).toContain('no answer in time');
  for (const gateway of home.gateways) gateway.isCut = false;
  for (let n = 0; n < 3000; n++) home.put(`global/${n}`, 'x');
  await world.run(14_000);
  expect([problem(), keys(follower).length < 3000]).toEqual(['', true]);
});

test('a check output sends no row, a renamed instance leaves no old one, and unfollowing deletes the instances', async () => {
  const { world, home, follower } = await pair();
  home.do({ kind: 'share', stop: false, keys: [], services: ['API'], acl: false });
  register(home, 'n1', 'web');
  await world.run(3000);
  expect(followOfServices(follower.view, 'dc0')?.facts?.services).toEqual(['api', 'web']);
  const before = world.sent.length;
  register(home, 'n1', 'web', 'passing', 'another output');
  await world.run(1500);
  expect(world.sent).toHaveLength(before);
  register(home, 'n1', 'api');
  await world.run(1500);
  expect(keys(follower, Kind.copiedService)).toEqual(['dc0\u0001api\u0001n1\u0001app']);
  follower.do({ kind: 'unfollow', home: 'dc0', feeds: [servicesFeed] });
  await world.run(500);
  expect(keys(follower, Kind.copiedService)).toEqual([]);
});
