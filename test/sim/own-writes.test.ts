import { describe, expect, test } from '@jest/globals';
import type { Method } from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import type { Message } from '../../src/node/message.ts';
import { getService } from '../../src/state/catalog/catalog.ts';
import type { SimGateway } from './lib/gateway.ts';
import { lose } from './lib/lose.ts';
import { cutOff, loseEntries, play, prefix, type Scene } from './lib/scene.ts';
import type { HttpAnswer } from './lib/sim-http.ts';

// In `local-reads`, a client behind a load balancer writes at one server of a group and reads at another.

type Request = readonly [method: Method, url: string, body?: string];

const key = `${prefix}own/k`;
const url = `/v1/kv/${key}`;
const reads: [string, Request][] = [
  ['the key', ['GET', url]],
  ['a list', ['GET', `/v1/kv/${prefix}own/?recurse`]],
  ['a transaction', ['PUT', '/v1/txn', JSON.stringify([{ KV: { Verb: 'get', Key: key } }])]],
  ['a list with keys in other phases', ['GET', '/v1/kv/?recurse']],
];

async function respond(
  { fleet, pass }: Scene,
  at: SimGateway,
  ...[method, path, body]: Request
): Promise<HttpAnswer> {
  const responses: HttpAnswer[] = [];
  must(fleet.migration.process(at)).request(method, path, body, (response) => responses.push(response));
  for (let ms = 0; responses.length === 0 && ms < 120_000; ms += 5) await pass(5);
  return must(responses[0]);
}

async function send(scene: Scene, at: SimGateway, ...request: Request): Promise<string> {
  return (await respond(scene, at, ...request)).text;
}

const indexOf = ({ headers }: HttpAnswer): string => must(headers['x-consul-index']);

const nodeUrl = '/v1/catalog/node/own';

function register(scene: Scene, at: SimGateway, value: string): Promise<string> {
  const body = { Node: 'own', Address: '192.0.2.1', NodeMeta: { value } };
  return send(scene, at, 'PUT', '/v1/catalog/register', JSON.stringify(body));
}

/** How many reads of the node Consul gets from a server that serves these requests. */
async function forwarded(scene: Scene, at: SimGateway, ...queries: readonly string[]): Promise<number> {
  let count = 0;
  scene.fleet.migration.links.onRequest = (name, text) => {
    if (name === at.name && text.includes('marked')) count += 1;
  };
  for (const query of queries)
    expect(await send(scene, at, 'GET', `${nodeUrl}?marked${query}`)).toContain('"old"');
  return count;
}

function withCatalog(script: (scene: Scene) => Promise<void>): Promise<unknown> {
  return play(
    async (scene) => {
      await register(scene, scene.owner, 'old');
      await scene.pass(3000);
      await script(scene);
    },
    3,
    { gateways: 3, migratesCatalog: true },
  );
}

function inGroup(script: (scene: Scene) => Promise<void>, gateways = 3): Promise<unknown> {
  return play(
    async (scene) => {
      await send(scene, scene.owner, 'PUT', url, 'old');
      await scene.pass(1000);
      await script(scene);
    },
    3,
    { gateways },
  );
}

describe.each<[string, (scene: Scene) => unknown]>([
  ['has stalled', ({ fleet, other }) => (other.pausedUntilMs = fleet.nowMs + 3000)],
  [
    'does not hear the writer',
    ({ fleet, owner, other }) => {
      const heal = fleet.network.cut((from, to) => from === owner && to === other);
      fleet.queue.after(3000, heal);
    },
  ],
])("a server that %s shows the client's own write", (_, harm) => {
  test.each(reads)('in a read of %s', async (_what, read) => {
    await inGroup(async (scene) => {
      harm(scene);
      loseEntries(scene.fleet, scene.other, 4000);
      expect(await send(scene, scene.owner, 'PUT', url, 'new')).toContain('true');
      expect(await send(scene, scene.other, ...read)).toContain(btoa('new'));
    });
  });
});

test.each([0, 100, 300, 600])(
  'registrations wait for a silent server only at first, and %d ms after its return it shows the last of them',
  async (afterMs) => {
    await withCatalog(async (scene) => {
      const { fleet, owner, other, pass } = scene;
      const pair = new Set<unknown>([owner, other]);
      const heal = fleet.network.cut((a, b) => pair.has(a) && pair.has(b));
      loseEntries(fleet, other, 4000);
      await register(scene, owner, 'first');
      let writes = 0;
      for (const endMs = fleet.nowMs + 1000; fleet.nowMs < endMs;)
        expect(await register(scene, owner, `write ${++writes}`)).toContain('true');
      expect(writes).toBeGreaterThan(10);
      heal();
      await pass(afterMs);
      expect(await send(scene, other, 'GET', nodeUrl)).toContain(`"write ${writes}"`);
    });
  },
);

test("a server that has lost only the announcement shows the client's own registration", async () => {
  await withCatalog(async (scene) => {
    const { fleet, pass } = scene;
    const writer = must(fleet.group.leader);
    const reader = must(fleet.gateways.find((each) => each !== writer));
    let lost = 0;
    const isAnnouncement = ({ body }: Message): boolean =>
      body.kind === 'call' && Buffer.from(body.body).includes('catalog-written');
    lose([reader], (message) => isAnnouncement(message) && ++lost === 1);
    loseEntries(fleet, reader, 3000);
    await register(scene, writer, 'new');
    for (let read = 0; read < 10; read++) {
      expect(await send(scene, reader, 'GET', nodeUrl)).toContain('"new"');
      await pass(100);
    }
    expect(lost).toBeGreaterThan(0);
  });
});

test.each([
  ['a server that does not count the writer among its group', 'reader'],
  ['a server that the writer does not count among its group', 'writer'],
])("%s shows the client's own registration", async (_, forgetful) => {
  await withCatalog(async (scene) => {
    const { fleet, pass } = scene;
    const reader = must(fleet.group.leader);
    const writer = must(fleet.gateways.find((each) => each !== reader));
    const { groups } = (forgetful === 'reader' ? reader : writer).process.machine;
    const others = groups.fellowServers().filter(({ name }) => name !== writer.name && name !== reader.name);
    groups.fellowServers = () => others;
    await register(scene, writer, 'old');
    await pass(2000);
    const receive = reader.receive.bind(reader);
    reader.receive = (...parcel) => fleet.queue.after(50, () => receive(...parcel));
    fleet.migration.links.proxy = (name) => (name === reader.name ? 200 : undefined);
    await register(scene, writer, 'new');
    expect(await send(scene, reader, 'GET', nodeUrl)).toContain('"new"');
  });
});

test("a server that has long been cut off from its group shows the client's own registration", async () => {
  await withCatalog(async (scene) => {
    const { fleet, owner, other, pass } = scene;
    cutOff(fleet, other);
    await pass(40_000);
    expect(other.process.machine.groups.fellowServers()).toEqual([]);
    fleet.migration.links.proxy = (name) => (name === other.name ? 200 : undefined);
    await register(scene, owner, 'new');
    expect(await send(scene, other, 'GET', nodeUrl)).toContain('"new"');
  });
});

describe('a blocking query at a server that is cut off from its group', () => {
  /** A client has read "old" at that server, which has then got "seen" and missed "new". */
  function afterMissedWrite(script: (scene: Scene, ownIndex: string) => Promise<void>): Promise<unknown> {
    return withCatalog(async (scene) => {
      const { fleet, owner, other } = scene;
      const ownIndex = indexOf(await respond(scene, other, 'GET', nodeUrl));
      await register(scene, owner, 'seen');
      cutOff(fleet, other);
      await register(scene, owner, 'new');
      await script(scene, ownIndex);
    });
  }

  test.each(['Consul', 'that server'])(
    'shows an acknowledged registration, if it returns at once with an older index of %s',
    async (source) => {
      await afterMissedWrite(async (scene, ownIndex) => {
        const index = source === 'Consul' ? '1' : ownIndex;
        expect(await send(scene, scene.other, 'GET', `${nodeUrl}?index=${index}`)).toContain('"new"');
      });
    },
  );

  test('waits with the index that it was given, so a watch does not ask in a loop', async () => {
    await afterMissedWrite(async (scene, ownIndex) => {
      const endMs = scene.fleet.nowMs + 3000;
      let [index, requests] = [ownIndex, 0];
      for (; scene.fleet.nowMs < endMs; requests++) {
        const response = await respond(scene, scene.other, 'GET', `${nodeUrl}?index=${index}&wait=2s`);
        expect(response.text).toContain('"new"');
        index = indexOf(response);
      }
      expect(requests).toBeLessThan(5);
    });
  });
});

test('a server whose replies take 600 ms makes no read of the catalog go to Consul', async () => {
  await withCatalog(async (scene) => {
    const { fleet, other, pass } = scene;
    const late = must(fleet.gateways.find((each) => each !== other && each !== fleet.group.leader));
    const receive = late.receive.bind(late);
    late.receive = (...parcel) => fleet.queue.after(600, () => receive(...parcel));
    for (let read = 0; read < 30; read++) {
      await pass(100);
      expect(await forwarded(scene, other, '')).toBe(0);
    }
    late.receive = receive;
  });
});

describe('when another server dies', () => {
  test('default reads of the catalog are checked at Consul until that server counts as failed, but no stale read', async () => {
    await withCatalog(async (scene) => {
      const { fleet, other, pass } = scene;
      expect(await forwarded(scene, other, '')).toBe(0);
      must(fleet.gateways[1]).crash('killed');
      await pass(1500);
      expect(await forwarded(scene, other, '', '&index=1')).toBe(2);
      expect(await forwarded(scene, other, '&stale', '&stale&index=1')).toBe(0);
      await pass(30_000);
      expect(await forwarded(scene, other, '')).toBe(0);
    });
  });

  test.each(reads.slice(0, 3))(
    'a read of %s is served if Consul is down too, but only if it allows staleness',
    async (_, [method, path, body]) => {
      await inGroup(async (scene) => {
        const { fleet, other, pass } = scene;
        for (const gateway of fleet.gateways) fleet.migration.links.cut(gateway, 120_000);
        must(fleet.gateways[1]).crash('killed');
        await pass(1500);
        const stale = `${path}${path.includes('?') ? '&' : '?'}stale`;
        expect(await send(scene, other, method, stale, body)).toContain(btoa('old'));
        await pass(5000);
        expect(await send(scene, other, method, stale, body)).toContain(btoa('old'));
        expect(await send(scene, other, method, path, body)).not.toContain(btoa('old'));
      });
    },
  );
});

test('a server that reaches neither Consul nor its group refuses a default read', async () => {
  await inGroup(async (scene) => {
    const { fleet, owner, other, pass } = scene;
    fleet.migration.links.cut(other, 20_000);
    const seated = new Set<unknown>(fleet.gateways.slice(0, 3));
    const heal = fleet.network.cut((a, b) => (a === other || b === other) && seated.has(a) && seated.has(b));
    await send(scene, owner, 'PUT', url, 'new');
    await pass(1500);
    expect(await send(scene, other, 'GET', url)).toContain('Consul did not respond');
    heal();
  }, 4);
});

test("a spare shows the client's own write, and its index is accepted at a server with a seat", async () => {
  await inGroup(async (scene) => {
    const spare = must(scene.fleet.gateways[3]);
    expect(spare.process.machine.groups.spareOf()).toHaveLength(1);
    loseEntries(scene.fleet, spare, 2000);
    const [read] = JSON.parse(await send(scene, spare, 'GET', `${url}?stale`)) as [{ ModifyIndex: number }];
    expect(await send(scene, scene.owner, 'PUT', `${url}?cas=${read.ModifyIndex}`, 'new')).toContain('true');
    expect(await send(scene, spare, 'GET', url)).toContain(btoa('new'));
  }, 4);
});

test("a list over two phases shows the client's own write at a standby that lacks it", async () => {
  await inGroup(async (scene) => {
    const { fleet, cutOver } = scene;
    await cutOver();
    const leader = must(fleet.group.leader);
    const standby = must(fleet.gateways.find((each) => each !== leader));
    const receive = standby.receive.bind(standby);
    standby.receive = (...parcel) => fleet.queue.after(200, () => receive(...parcel));
    expect(await send(scene, leader, 'PUT', url, 'new')).toContain('true');
    expect(await send(scene, standby, 'GET', '/v1/kv/?recurse')).toContain(btoa('new'));
  });
});

test('a list over two phases has the age of the copy at a server that has lost its group', async () => {
  await inGroup(async (scene) => {
    const { fleet, other, pass, cutOver } = scene;
    await cutOver();
    cutOff(fleet, other);
    await pass(6000);
    let ageMs = 0;
    must(fleet.migration.process(other)).request('GET', '/v1/kv/?recurse&stale', undefined, ({ headers }) => {
      ageMs = Number(headers['x-consul-lastcontact']);
    });
    expect(await send(scene, other, 'GET', '/v1/kv/?recurse&max_stale=1s')).toContain('No cluster leader');
    await pass(100);
    expect(ageMs).toBeGreaterThan(5000);
  });
});

test('a deregistration is stored before its response, also on a node that has lost a check before', async () => {
  const script = async (scene: Scene): Promise<void> => {
    const { fleet, other } = scene;
    const ids = ['first', 'second'];
    for (const ID of ids) {
      const Check = { CheckID: ID, Name: ID, ServiceID: ID, Status: 'passing' };
      const body = { Node: 'db', Address: '192.0.2.1', Service: { ID, Service: 'db' }, Check };
      await send(scene, other, 'PUT', '/v1/catalog/register', JSON.stringify(body));
    }
    await scene.pass(2000);
    // Only its own relay can tell this server.
    fleet.migration.links.proxy = (name) => (name === other.name ? undefined : 2000);
    for (const ServiceID of ids) {
      expect(getService(other.store, 'db', ServiceID)).toBeDefined();
      await send(scene, other, 'PUT', '/v1/catalog/deregister', JSON.stringify({ Node: 'db', ServiceID }));
      expect(getService(other.store, 'db', ServiceID)).toBeUndefined();
    }
    fleet.migration.links.proxy = () => undefined;
  };
  await play(script, 0, { migratesCatalog: true });
});

test.each([
  ['the copy', 100, '"Node":"db"'],
  ['Consul', 900, 'as Consul has it'],
])(
  '%s serves a read of the catalog while a registration is %d ms from arriving',
  async (server, lateMs, text) => {
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, pass } = scene;
      await pass(2000);
      const owner = must(fleet.group.leader);
      const other = must(fleet.gateways.find((each) => each !== owner));

      const path = '/v1/catalog/node/db?pretty=';
      const { source } = fleet.migration;
      const serve = source.serve.bind(source);
      let isAsked = false;
      source.serve = (method, asked, body, reply) => {
        if (!asked.includes('pretty')) return serve(method, asked, body, reply);
        isAsked = true;
        return serve(method, asked, body, (answer) =>
          reply({ ...answer, body: Buffer.from('as Consul has it') }),
        );
      };
      const receive = other.receive.bind(other);
      const held: Parameters<typeof receive>[] = [];
      other.receive = (from, payload) => {
        const parcel = payload as { readonly messages: readonly { readonly family: string }[] };
        const part = (isEntry: boolean) => ({
          ...parcel,
          messages: parcel.messages.filter(({ family }) => (family === 'replication') === isEntry),
        });
        held.push([from, part(true)]);
        receive(from, part(false));
      };

      const body = JSON.stringify({ Node: 'db', Address: '192.0.2.1' });
      await send(scene, owner, 'PUT', '/v1/catalog/register', body);
      fleet.queue.after(lateMs, () => {
        other.receive = receive;
        for (const parcel of held) receive(...parcel);
      });
      expect((await send(scene, other, 'GET', path)).replaceAll(': ', ':')).toContain(text);
      expect(isAsked).toBe(server === 'Consul');
      source.serve = serve;
    };
    await play(script, 3, { gateways: 3, migratesCatalog: true });
  },
);

test.each<[string, (scene: Scene) => unknown]>([
  ['Consul is slow', ({ fleet }) => (fleet.migration.links.proxy = () => 400)],
  ['another server is dead', ({ fleet }) => must(fleet.gateways[1]).crash('killed')],
])('while %s, no index falls, and a blocking query sees the next registration', async (_, harm) => {
  const script = async (scene: Scene): Promise<void> => {
    const { fleet, other, pass } = scene;
    const addService = (Node: string, Service: string): Promise<string> =>
      send(
        scene,
        other,
        'PUT',
        '/v1/catalog/register',
        JSON.stringify({ Node, Address: '192.0.2.1', Service: { Service } }),
      );
    const paths = [
      '/v1/health/service/db',
      '/v1/catalog/service/api',
      '/v1/catalog/services',
      url,
      `${url}?raw`,
      `/v1/kv/${prefix}own/?recurse`,
    ];
    const indexes = async (): Promise<readonly number[]> => {
      const found = paths.map(() => 0);
      for (const [at, path] of paths.entries())
        must(fleet.migration.process(other)).request('GET', path, undefined, ({ headers }) => {
          found[at] = Number(headers['x-consul-index']);
        });
      await pass(1200);
      return found;
    };
    await send(scene, other, 'PUT', url, 'old');
    for (const name of ['db', 'api']) await addService('n1', name);
    await pass(2000);
    const before = await indexes();
    harm(scene);
    await addService('n2', 'db');
    const after = await indexes();
    expect(paths.filter((_path, at) => must(after[at]) < must(before[at]))).toEqual([]);
    await addService('n3', 'db');
    expect(await send(scene, other, 'GET', `${paths[0]}?index=${after[0]}`)).toContain('"n3"');
    fleet.migration.links.proxy = () => undefined;
  };
  await play(script, 3, { migratesCatalog: true });
});
