import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { tmpdir } from 'node:os';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { BodyStore } from '../../../compat/http/response/body-store.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

const keys = Array.from({ length: 1000 }, (_, nth) => `${nth < 500 ? 'a' : 'z'}/${1000 + nth}`);
const all = '/v1/kv/?recurse';

let source: FakeServer;
let migrating: MigratingGateway;

beforeEach(async () => {
  source = await new FakeServer().open();
  const phases = new FakePhases(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'cut/', 'cutover'));
  migrating = await new MigratingGateway(source.address, phases).open();
  // An answer of 1.1 MB.
  for (const key of [...keys, 'cut/old']) source.set(key, 'x'.repeat(750));
  await migrating.http.request('/v1/kv/cut/new', { method: 'PUT', body: 'here' });
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

function storeWith(memoryBytesMax: number, directory = tmpdir()) {
  const store = new BodyStore({ directory, memoryBytesMax });
  migrating.gateway.keepBody = store.keep;
  const untilEmpty = async (): Promise<void> => {
    while (!store.takeMemory(memoryBytesMax)) await sleep(5);
  };
  return { files: jest.spyOn(store, 'newFile'), untilEmpty };
}

test.each(['identity', 'gzip'])(
  'a long list that spans phases goes through files, and frees its memory (%s)',
  async (encoding) => {
    const { files, untilEmpty } = storeWith(400_000);
    const answer = await fetch(`http://127.0.0.1:${migrating.http.port}${all}`, {
      headers: { 'Accept-Encoding': encoding },
    });
    const entries = (await answer.json()) as { Key: string }[];
    expect(entries.map(({ Key }) => Key)).toEqual([...keys, 'cut/new'].toSorted());
    expect(answer.headers.get('content-encoding') ?? 'identity').toBe(encoding);
    expect(files).toHaveBeenCalledTimes(2);
    await untilEmpty();
  },
);

test.each([
  ["the source's list", 400_000],
  ['the merged list', 1_500_000],
])('without room for %s the client is told so, and short lists are still answered', async (_, bytes) => {
  const { untilEmpty } = storeWith(bytes, '/dev/null/none');
  const { status, text } = await migrating.http.request(all);
  expect(`${status} ${text}`).toMatch(/^500 this gateway cannot keep the list.*\/dev\/null\/none/);
  await untilEmpty();
  expect((await migrating.http.request('/v1/kv/?keys&separator=/')).text).toBe('["a/","cut/","z/"]');
});

const withoutEnd = JSON.stringify(keys.map((Key) => ({ Key, Value: 'x'.repeat(1000) }))).slice(0, -1);

test('an answer of Consul that is no list is forwarded as it came', async () => {
  const { untilEmpty } = storeWith(1_500_000);
  source.bend = () => ({ status: 200, body: withoutEnd });
  expect((await migrating.http.request(all)).text === withoutEnd).toBe(true);
  await untilEmpty();
});

test('a list whose connection to Consul breaks is an error, not a shorter list', async () => {
  const { untilEmpty } = storeWith(400_000);
  source.bend = (_, res, socket) => {
    res.write(withoutEnd, () => socket.end());
    return 'handled';
  };
  const { status, text } = await migrating.http.request(all);
  expect(`${status} ${text}`).toMatch(/^500 .*Consul did not respond/);
  await untilEmpty();
});

test('a list that Consul answers alone is read only as fast as the client reads it', async () => {
  let sentMib = 0;
  function* body(): Generator<Buffer> {
    for (; sentMib < 512; sentMib++) yield Buffer.alloc(1024 * 1024);
  }
  source.bend = (_, res) => {
    Readable.from(body(), { objectMode: false }).pipe(res);
    return 'handled';
  };
  const [answer] = (await once(
    get(`http://127.0.0.1:${migrating.http.port}/v1/kv/a/?recurse`),
    'response',
  )) as [IncomingMessage];
  for (let before = -1; before < sentMib; await sleep(100)) before = sentMib;
  answer.destroy();
  // The buffers of four sockets hold some.
  expect(sentMib).toBeLessThan(128);
});
