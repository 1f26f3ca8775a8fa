import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { SharingView } from '../../compat/routes/grapevine/sharing.ts';
import { ask } from '../compat/dns/dns-client.ts';
import type { FleetAnswer } from '../support/fleet-client.ts';
import { openFleetLinks, type FleetLinks } from '../support/fleet-links.ts';
import { FleetProcess, newKey, type FleetGateway } from '../support/fleet-process.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const asMaster = `token=${master}`;

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

const cli = (gateway: FleetGateway, ...args: readonly string[]) => gateway.cli(...args, `-${asMaster}`);
const ageOf = ({ headers }: FleetAnswer): number => Number(headers['x-consul-lastcontact']);
const instance = (Service: string, Node: string, Address: string, Status = 'passing'): object => ({
  Node,
  Address,
  Service: { Service, Port: 80, Tags: ['v1'] },
  Check: { Name: `${Service} is up`, ServiceID: Service, Status, Output: 'only at home' },
});

// a1 is dc1, and denies by default. dc2 allows by default, and has no ACLs of its own. Its root zone is b1's, which reaches the
// WAN pool only through b2.
describe('a datacenter that follows another one', () => {
  let links: FleetLinks;
  let one: FleetProcess;
  let two: FleetProcess;
  let a1: FleetGateway;
  let b1: FleetGateway;
  let b2: FleetGateway;
  let reader: Token;
  let local: Token;
  const addresses = async (gateway: FleetGateway, name: string): Promise<readonly unknown[]> => {
    const { packet } = await ask({ name, type: 'A', port: gateway.agent.ports.dns });
    return (packet.answers ?? []).map((each) => ('data' in each ? each.data : undefined));
  };

  beforeAll(async () => {
    const places = ['a1', 'b1', 'b2'].map((name) => ({ name, region: name.slice(0, 1) }));
    links = await openFleetLinks(places, { delayMs: () => 0 });
    const plan = { encrypt: newKey(), links };
    const tokens = { initial_management: master, default: master };
    one = await FleetProcess.start({
      detectsFailures: true,
      ...plan,
      regions: ['a'],
      namePrefix: 'a',
      config: { acl: { enabled: true, default_policy: 'deny', tokens } },
    });
    const config = { primary_datacenter: 'dc1', acl: { enabled: true, default_policy: 'allow' } };
    two = await FleetProcess.start({
      detectsFailures: true,
      ...plan,
      regions: [],
      datacenter: 'dc2',
      config,
    });
    a1 = one.gateway('a1');
    b1 = await two.add({ name: 'b1', region: 'b', config: { bootstrap: true, ports: { serf_wan: -1 } } });
    b2 = await two.add({
      name: 'b2',
      region: 'b',
      config: {
        retry_join_wan: [one.endpoint('a1', 'wan')],
        retry_interval_wan: '1s',
        discovery_max_stale: '1h',
      },
    });
    await two.untilTogether();
    await two.until(
      'b1 knows dc1',
      async () => (await b1.json<string[]>('/v1/catalog/datacenters')).length === 2,
    );
    const Rules =
      'key_prefix "global/" { policy = "read" } service "web" { policy = "read" } node_prefix "" { policy = "read" }';
    await a1.json('/v1/acl/policy', { Name: 'reader', Rules });
    await a1.json('/v1/acl/token/00000000-0000-0000-0000-000000000002', { Policies: [{ Name: 'reader' }] });
    reader = await a1.json<Token>('/v1/acl/token', { Policies: [{ Name: 'reader' }] });
    await a1.putKey('global/colour', 'blue');
    await a1.putKey('private/plan', 'secret');
    for (const each of [
      instance('web', 'n1', '192.0.2.1'),
      instance('db', 'n1', '192.0.2.1'),
      instance('mail', 'n1', '192.0.2.1'),
    ]) {
      await a1.json('/v1/catalog/register', each);
    }
  }, 180_000);
  afterAll(async () => {
    await Promise.all([one?.close(), two?.close()]);
    await links?.close();
  }, 60_000);

  test('reaches it through a neighbour, and copies nothing that is not shared', async () => {
    expect((await b1.get(`/v1/kv/private/plan?dc=dc1&raw&${asMaster}`)).text).toBe('secret');
    const { code, stderr } = await b1.cli('follow', 'dc1', '-keys=global/');
    expect([code, stderr]).toEqual([1, expect.stringContaining('does not share the keys "global/"')]);
    const shared = await a1.cli('share', '-keys=global/', '-service=web', '-service=db', '-acl');
    expect(shared.stdout).toBe('dc1 shares:\n  ACLs\n  keys global/\n  service db\n  service web\n');
  });

  test('without ACLs of its own, has the primary check the token that makes it follow', async () => {
    const follow = (token: string) =>
      b2.put(`/v1/grapevine/sharing/follow?token=${token}`, '{"Home":"dc1","ACL":true}');
    expect((await follow(reader.SecretID)).status).toBe(403);
    expect((await follow('')).status).toBe(403);
    const { code, stdout, stderr } = await b2.cli('follow', 'dc1', '-acl', `-token=${master}`);
    expect([code, stderr, stdout]).toEqual([0, '', expect.stringMatching(/^ACLs +dc1 /m)]);
    expect(await b2.json(`/v1/acl/token/${reader.AccessorID}?${asMaster}`)).toMatchObject({
      SecretID: '<hidden>',
    });
    expect(await b2.json('/v1/acl/replication')).toMatchObject({ Running: true, SourceDatacenter: 'dc1' });
    expect((await b1.put('/v1/acl/bootstrap')).status).toBe(409);
  });

  test('accepts a new token of the primary at once, and refuses a revoked one', async () => {
    const made = await a1.json<Token>('/v1/acl/token', { Policies: [{ Name: 'reader' }] });
    const statusAt = async (gateway: FleetGateway) =>
      (await gateway.get(`/v1/kv/x?token=${made.SecretID}`)).status;
    expect([await statusAt(b2), await statusAt(b1)]).toEqual([404, 404]);
    await a1.ask('DELETE', `/v1/acl/token/${made.AccessorID}`);
    for (const gateway of [b1, b2])
      await two.until('it is refused', async () => (await statusAt(gateway)) === 403);
  });

  test('has the primary write policies and global tokens, and keeps local tokens to itself', async () => {
    await b2.json(`/v1/acl/policy?${asMaster}`, { Name: 'from-dc2', Rules: 'key "no" { policy = "deny" }' });
    expect(await a1.json('/v1/acl/policy/name/from-dc2')).toMatchObject({ Name: 'from-dc2' });
    const Policies = [{ Name: 'from-dc2' }, { Name: 'global-management' }];
    local = await b2.json<Token>(`/v1/acl/token?${asMaster}`, { Local: true, Policies });
    const global = await b1.json<Token>(`/v1/acl/token?${asMaster}&dc=dc2`, {});
    expect((await a1.get(`/v1/acl/token/self?token=${global.SecretID}`)).status).toBe(200);
    expect((await b2.ask('DELETE', `/v1/acl/token/${global.AccessorID}?${asMaster}`)).text).toBe('true');
    expect((await b2.get(`/v1/acl/token/self?token=${global.SecretID}`)).status).toBe(403);
    expect((await a1.get(`/v1/acl/token/self?token=${local.SecretID}`)).status).toBe(403);
    // Abroad it is anonymous.
    const abroad = (key: string) => b2.get(`/v1/kv/${key}?dc=dc1&token=${local.SecretID}`);
    expect([(await abroad('global/colour')).status, (await abroad('private/plan')).status]).toEqual([
      200, 403,
    ]);
  });

  test('overwrites a value or flags of its own only when told to, and never takes a held lock', async () => {
    const own = (path: string, value?: string) => b1.put(`/v1/kv/both/${path}${asMaster}`, value);
    const follow = (...flags: string[]) => cli(b2, 'follow', 'dc1', '-keys=both/', ...flags);
    // One fetch does not bring that many rows.
    for (let batch = 0; batch < 10; batch++) {
      const keys = Array.from({ length: 60 }, (_, at) => `both/home/${batch}/${at}`);
      await a1.json(
        '/v1/txn',
        keys.map((Key) => ({ KV: { Verb: 'set', Key, Value: '' } })),
      );
    }
    for (const name of ['db', 'flags', 'leader']) await a1.putKey(`both/${name}`, 'same');
    await a1.cli('share', '-keys=both/');
    const { ID } = await b1.json<{ ID: string }>(`/v1/session/create?${asMaster}`, {});
    await own('db?', 'dc2');
    await own('flags?flags=7&', 'same');
    expect((await own(`leader?acquire=${ID}&`, 'same')).text).toBe('true');
    for (const { code, stderr } of [await follow(), await follow('-prune')])
      expect([code, stderr]).toEqual([1, expect.stringContaining('hold locks on 1 of them')]);
    expect((await own(`leader?release=${ID}&`, 'same')).text).toBe('true');
    const stopped = await follow();
    expect([stopped.code, stopped.stderr]).toEqual([
      1,
      expect.stringMatching(/other values for both\/db, both\/flags, which .*-prune/),
    ]);
    expect((await follow('-dry-run')).stdout).toContain('\n  differs: both/db\n  differs: both/flags\n');
    expect((await b1.key('both/db'))?.value).toBe('dc2');
    expect((await follow('-prune')).code).toBe(0);
    expect((await b2.key('both/db'))?.value).toBe('same');
    await a1.putKey('both/db', 'newer');
    expect((await follow()).code).toBe(0);
    await b2.untilKey('both/db', 'newer');
    // Equal keys, as consul-replicate leaves them, need no flag.
    expect([(await follow('-stop')).code, (await follow()).code, (await follow('-stop')).code]).toEqual([
      0, 0, 0,
    ]);
    await b2.ask('DELETE', `/v1/kv/both/?recurse&${asMaster}`);
  }, 120_000);

  test('deletes keys that the home lacks only when told to', async () => {
    expect((await b1.put(`/v1/kv/global/mine?${asMaster}`)).text).toBe('true');
    const dry = await cli(b1, 'follow', 'dc1', '-keys=global/', '-dry-run');
    expect(dry.stdout).toBe('keys global/: would write 1 row and delete 1\n  only here: global/mine\n');
    const stopped = await cli(b1, 'follow', 'dc1', '-keys=global/');
    expect([stopped.code, stopped.stderr]).toEqual([1, expect.stringMatching(/lacks global\/mine.*-prune/)]);
    expect((await cli(b2, 'follow', 'dc1', '-keys=global/', '-services', '-prune')).code).toBe(0);
    expect([...(await b2.keys('')).keys()]).toEqual(['global/colour']);
  });

  test('wakes blocking queries with changes of the home, and refuses writes to the copy', async () => {
    await a1.putKey('global/colour', 'green');
    await b2.untilKey('global/colour', 'green');
    await a1.putKey('global/colour', 'red');
    expect((await b2.key('global/colour', 'consistent'))?.value).toBe('red');
    const txn = JSON.stringify([{ KV: { Verb: 'set', Key: 'global/a', Value: '' } }]);
    const writes = [
      b2.put(`/v1/kv/global/a?${asMaster}`),
      b1.ask('DELETE', `/v1/kv/gl?recurse&${asMaster}`),
      b2.put(`/v1/txn?${asMaster}`, txn),
    ];
    for (const { status, text } of await Promise.all(writes)) {
      expect([status, text]).toEqual([409, expect.stringContaining('read-only copy from datacenter dc1')]);
    }
    expect((await cli(b1, 'zone', 'delegate', 'global/eu/', 'b2')).stderr).toContain('read-only copy');
    expect((await cli(b1, 'share', '-keys=global/')).stderr).toContain('copies are not shared on');
  });

  test('answers stale reads of shared services as their home would, without check output', async () => {
    const shown = ({ text }: FleetAnswer): string =>
      text.replaceAll(/"(Create|Modify)Index":\d+|"Output":"[^"]*"/g, '');
    for (const path of [
      'health/service/web',
      'health/service/db',
      'catalog/service/web',
      'health/service/mail',
    ]) {
      for (const token of [master, reader.SecretID]) {
        const url = `/v1/${path}?dc=dc1&stale&tag=v1&token=${token}`;
        expect(shown(await b2.get(url))).toBe(shown(await a1.get(url)));
      }
    }
    const isFromCopy = async (query: string, gateway = b2) =>
      !(await gateway.get(`/v1/health/service/${query}&dc=dc1&${asMaster}`)).text.includes('only at home');
    // Only b2 has discovery_max_stale.
    const copied = ['web?stale', 'web?cached', 'web?'];
    const forwarded = ['web?leader', 'web?consistent', 'web?max_stale=1ns', 'mail?stale', 'mail?'];
    for (const query of [...copied, ...forwarded])
      expect([query, await isFromCopy(query)]).toEqual([query, copied.includes(query)]);
    expect([await isFromCopy('web?', b1), await isFromCopy('web?cached', b1)]).toEqual([false, true]);
    const fresh = await fetch(`${b2.agent.url}/v1/health/service/web?cached&dc=dc1&${asMaster}`, {
      headers: { 'Cache-Control': 'max-age=0' },
    });
    expect(await fresh.text()).toContain('only at home');
    expect((await b2.get('/v1/kv/global/colour?dc=dc1&cached')).headers['x-consul-lastcontact']).toBe('0');
    // Not all services are shared, so only the home can list them.
    expect(await b2.json(`/v1/catalog/services?dc=dc1&stale&${asMaster}`)).toHaveProperty('mail');
    await a1.json('/v1/catalog/register', instance('web', 'n2', '192.0.2.2', 'critical'));
    await b1.untilAnswer('/v1/health/service/web?dc=dc1&stale', ({ text }) => text.includes('192.0.2.2'));
    await a1.cli('share', '-stop', '-service=db');
    await two.until('db is asked at home', async () => !(await isFromCopy('db?stale')));
  });

  test('lists the services as their home would, once all of them are shared', async () => {
    await a1.cli('share', '-services');
    const list = (gateway: FleetGateway, query: string) =>
      gateway.get(`/v1/catalog/services?dc=dc1&stale&${query}`);
    await two.until('the copy has the list', async () => ageOf(await list(b2, asMaster)) > 0);
    const filters = ['Node == "n2"', 'ServiceName == "db"'].map(
      (each) => `filter=${encodeURIComponent(each)}`,
    );
    for (const token of [master, reader.SecretID, '']) {
      for (const query of ['', 'node-meta=rack:1', ...filters]) {
        const shown = async (gateway: FleetGateway) => {
          const { text, headers } = await list(gateway, `${query}&token=${token || 'anonymous'}`);
          return [text, headers['x-consul-results-filtered-by-acls']];
        };
        expect(await shown(b2)).toEqual(await shown(a1));
      }
    }
    // A local token is anonymous at home, whatever it may do here.
    expect((await list(b2, `token=${local.SecretID}`)).text).toBe('{"web":["v1"]}');
    const waiting = list(
      b2,
      `${asMaster}&wait=10m&index=${String((await list(b2, asMaster)).headers['x-consul-index'])}`,
    );
    await a1.json('/v1/catalog/register', instance('cache', 'n1', '192.0.2.1'));
    await waiting;
    await b2.untilAnswer(`/v1/catalog/services?dc=dc1&stale&${asMaster}`, ({ text }) =>
      text.includes('cache'),
    );
  });

  test('asks a reachable home while its copy of the ACLs does not advance, since that may lack a revocation', async () => {
    const isFromCopy = async (): Promise<boolean> => {
      const { status, text } = await b2.get(`/v1/health/service/web?dc=dc1&stale&token=${reader.SecretID}`);
      expect(status).toBe(200);
      return !text.includes('only at home');
    };
    await two.until('the copy serves', isFromCopy);
    await a1.cli('share', '-stop', '-acl');
    await two.until('the home serves, although the copy of services advances', async () => {
      const { Copies } = await b2.json<SharingView>(`/v1/grapevine/sharing?${asMaster}`);
      const stuck = Copies.filter(({ Problem }) => Problem !== '').map(({ Of }) => Of);
      return stuck.join() === 'acl' && !(await isFromCopy());
    });
    await a1.cli('share', '-acl');
    await two.until('the copy serves again', isFromCopy);
  });

  test('misses no change when a blocking query moves between copy and home', async () => {
    const url = `/v1/health/service/mail?dc=dc1&wait=10m&${asMaster}`;
    const indexOf = async (mode: string) =>
      Number((await b2.get(`${url}&${mode}`)).headers['x-consul-index']);
    await a1.json('/v1/catalog/register', instance('mail', 'n3', '192.0.2.3'));
    await b2.untilAnswer(`${url}&stale`, ({ text }) => text.includes('192.0.2.3'));
    await a1.putKey('private/later', 'raises the highest index of the home');
    // A copy's index may be above that of a change which the copy still lacks.
    const [ofCopy, ofHome] = [await indexOf('stale'), await indexOf('leader')];
    expect(ofCopy).toBeGreaterThan(ofHome);
    expect(await indexOf(`leader&index=${ofCopy}`)).toBe(ofHome);
    // A query leaves a copy that is no longer updated.
    const key = '/v1/kv/global/colour?dc=dc1&stale&raw&wait=10m';
    await two.until(
      'the index is trusted',
      async () => Date.now() - Number((await b2.get(key)).headers['x-consul-index']) / 1000 > 6000,
    );
    const waiting = b2.get(`${key}&index=${String((await b2.get(key)).headers['x-consul-index'])}`);
    await a1.cli('share', '-stop', '-keys=global/');
    expect(ageOf(await waiting)).toBe(0);
    await a1.cli('share', '-keys=global/');
    await two.until('the copy serves again', async () => ageOf(await b2.get(key)) > 0);
  });

  test('answers keys, tokens, DNS and failovers with their age while the home is cut off, also after a restart', async () => {
    const query = {
      Name: 'web',
      Service: { Service: 'web', Failover: { Datacenters: ['dc1'] } },
    };
    await b2.ask('POST', `/v1/query?${asMaster}`, JSON.stringify(query));
    links.cutOff(['a1']);
    // The home is not yet known to be silent, so this read is forwarded. The copy serves it once that has failed.
    const fallback = await fetch(`${b2.agent.url}/v1/health/service/web?cached&dc=dc1`, {
      headers: { 'Cache-Control': 'max-age=0' },
    });
    expect([fallback.status, fallback.headers.get('x-cache')]).toEqual([200, 'HIT']);
    expect(await fallback.text()).toContain('192.0.2.1');
    await two.until(
      'the home is silent',
      async () => (await b2.get('/v1/kv/global/colour')).headers['x-consul-knownleader'] === 'false',
    );
    const before = ageOf(await b1.get('/v1/kv/global/colour'));
    await b1.kill();
    await b1.restart();
    await two.untilTogether();
    for (const gateway of [b1, b2]) {
      await two.until(
        'the age is known',
        async () => ageOf(await gateway.get('/v1/kv/global/colour')) < 600_000,
      );
      const key = await gateway.get(`/v1/kv/global/colour?raw&dc=dc1&stale&token=${reader.SecretID}`);
      expect([key.text, key.headers['x-consul-knownleader']]).toEqual(['red', 'false']);
      expect(ageOf(key)).toBeGreaterThan(before);
      expect((await gateway.get(`/v1/acl/tokens?token=${local.SecretID}`)).status).toBe(200);
      const cached = await gateway.get('/v1/health/service/web?dc=dc1&cached');
      expect([cached.status, cached.headers['x-cache']]).toEqual([200, 'HIT']);
      expect(Number(cached.headers['age'])).toBeGreaterThanOrEqual(Math.floor(before / 1000));
      expect(await addresses(gateway, 'web.service.dc1.consul')).toEqual(['192.0.2.1']);
      expect(await gateway.json('/v1/catalog/datacenters')).toEqual(['dc2', 'dc1']);
    }
    expect(await b2.json('/v1/query/web/execute')).toMatchObject({
      Datacenter: 'dc1',
      Nodes: [{ Node: { Node: 'n1' } }],
    });
    // Nobody can tell whether an unknown token exists.
    expect((await b2.get(`/v1/kv/x?token=${master.replace('1', '3')}`)).status).toBe(500);
    await two.until('status names the copy', async () => {
      const { code, stdout } = await b2.cli('status');
      return code === 3 && stdout.includes('the copy of keys global/ from dc1 does not advance');
    });
    const { Gauges } = await b2.json<{ Gauges: { Name: string }[] }>('/v1/agent/metrics');
    expect(Gauges.filter(({ Name }) => Name.endsWith('.copy.age_ms'))).toHaveLength(3);
    await a1.putKey('global/colour', 'healed');
    links.healAll();
    await b2.untilKey('global/colour', 'healed', 90_000);
  }, 180_000);

  test('owns the keys once it stops following', async () => {
    expect((await cli(b2, 'follow', 'dc1', '-stop', '-keys=global/', '-services')).code).toBe(0);
    expect((await b2.key('global/colour'))?.value).toBe('healed');
    expect((await b2.put(`/v1/kv/global/colour?${asMaster}`)).text).toBe('true');
    expect((await b2.json<SharingView>('/v1/grapevine/sharing')).Copies.map(({ Of }) => Of)).toEqual(['acl']);
  });

  test('keeps a token that the home lacks as a local one, when it follows its ACLs again with -make-local', async () => {
    expect((await cli(b2, 'follow', 'dc1', '-stop', '-acl')).code).toBe(0);
    const own = await b2.json<Token>(`/v1/acl/token?${asMaster}`, { Policies: [{ Name: 'reader' }] });
    const stopped = await cli(b2, 'follow', 'dc1', '-acl');
    expect([stopped.code, stopped.stderr]).toEqual([1, expect.stringContaining('-make-local')]);
    const followed = await cli(b2, 'follow', 'dc1', '-acl', '-make-local');
    expect([followed.code, followed.stderr]).toEqual([0, '']);
    const self = `/v1/acl/token/self?token=${own.SecretID}`;
    expect(await b2.json(self)).toMatchObject({ Local: true, Policies: [{ Name: 'reader' }] });
    expect((await a1.get(self)).status).toBe(403);
  });

  test('overwrites a policy that it has changed only when told to', async () => {
    expect((await cli(b2, 'follow', 'dc1', '-stop', '-acl')).code).toBe(0);
    const { ID } = await b2.json<{ ID: string }>(`/v1/acl/policy/name/reader?${asMaster}`);
    await b2.json(`/v1/acl/policy/${ID}?${asMaster}`, { Name: 'reader', Rules: '' });
    const stopped = await cli(b2, 'follow', 'dc1', '-acl');
    expect([stopped.code, stopped.stderr]).toEqual([
      1,
      expect.stringContaining(`other values for policy/${ID}, which`),
    ]);
    expect((await cli(b2, 'follow', 'dc1', '-acl', '-prune')).code).toBe(0);
  });

  test('shows the instances of a home that has left as critical, also after a restart, and keeps its ACLs, until it returns', async () => {
    await a1.json('/v1/catalog/register', instance('last', 'last-1', '192.0.2.77'));
    await cli(b2, 'follow', 'dc1', '-services');
    const path = `/v1/health/service/last?dc=dc1&stale&${asMaster}`;
    const untilShown = (query: string, pattern: RegExp) =>
      b2.untilAnswer(path + query, ({ text }) => pattern.test(text));
    // A copy has no check output.
    await untilShown('&passing', /"Output":""/);
    await cli(a1, 'leave');
    await untilShown('&passing', /^\[\]$/);
    for (const gateway of [b2, b1]) await gateway.restart();
    await untilShown('', /last-1.*"critical"/);
    await two.until('status has the remedy', async () =>
      (await cli(b2, 'status')).stdout.includes('"grapevine follow -stop dc1 -services"'),
    );
    await a1.restart();
    await untilShown('&passing', /"Output":""/);
  });
});
