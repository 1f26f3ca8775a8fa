import { existsSync, readdirSync, readlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { gunzipSync } from 'node:zlib';
import { afterEach, describe, expect, test } from '@jest/globals';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { BodyStore } from '../../../compat/http/response/body-store.ts';
import { readTree } from '../../../compat/routes/kv/lists.ts';
import { KeptPages } from '../../../compat/watch/kept-pages.ts';
import type { AnswerSteps, StoredBody } from '../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { Machine, put } from '../../node/machine.ts';
import { get, HttpFixture } from './http-fixture.ts';

let open: HttpFixture | undefined;

afterEach(async () => {
  await open?.close();
  open = undefined;
});

/** A gateway with so many keys below `t/`, each with a value of 300 bytes. */
async function gatewayWith(
  keys: number,
  options: ConstructorParameters<typeof HttpFixture>[0] = {},
): Promise<HttpFixture> {
  const fixture = await new HttpFixture(options).open();
  open = fixture;
  for (let key = 0; key < keys; key++) fixture.machine.step(put(`t/${key}`, `${key} `.padEnd(300, 'x')));
  return fixture;
}

function treeOf({ machine }: HttpFixture, pretty = false): string {
  return String(
    wholeAnswer(readTree({ caller: unrestricted, prefix: 't/', pretty }).evaluate(machine.store, new Set()))
      .body,
  );
}

/** Open files of long lists, where the system tells. */
function openFiles(): number {
  const files = '/proc/self/fd';
  if (!existsSync(files)) return 0;
  const targetOf = (file: string): string => {
    try {
      return readlinkSync(`${files}/${file}`);
    } catch {
      // It was closed meanwhile.
      return '';
    }
  };
  return readdirSync(files).filter((file) => targetOf(file).includes('/list-')).length;
}

test('a list of 200 keys is a short one: it is kept as it is sent, and none of its pages are', async () => {
  const machine = new Machine(new SqliteStore({ file: ':memory:' }));
  for (let key = 0; key < 200; key++) machine.step(put(`t/${key}`, 'x'));
  const read = readTree({ caller: unrestricted, prefix: 't/', pretty: false });
  const pages = new KeptPages(1024 * 1024);
  const steps = read.evaluate(machine.store, new Set(), pages) as AnswerSteps;
  const { answer, stored } = await new BodyStore({ directory: tmpdir() }).store(steps, () => false);
  expect([answer.status, stored, pages.bytes]).toEqual([200, undefined, 0]);
});

describe('a long list', () => {
  test('a long list shows one state of the tree, while other clients read and write', async () => {
    // The list is built in slices of time, so a fast core needs this many keys to take enough of them.
    const fixture = await gatewayWith(40_000);
    const expected = treeOf(fixture);
    let done = false;
    const list = fixture.request('/v1/kv/t/?recurse').finally(() => (done = true));
    let served = 0;
    while (!done) {
      // The first write may come before the list is begun.
      if (served > 0) await fixture.put(`/v1/kv/t/${9999 - served}`, 'new');
      else await fixture.request('/v1/kv/t/1');
      served += 1;
    }
    const { text, headers, index } = await list;
    expect(text === expected).toBe(true);
    expect(headers['content-length']).toBe(String(Buffer.byteLength(expected)));
    expect(index).toBe(
      Math.max(...(JSON.parse(text) as { ModifyIndex: number }[]).map((one) => one.ModifyIndex)),
    );
    expect(served).toBeGreaterThan(5);
  });

  test.each(['in memory', 'in a file'])(
    'a list kept %s arrives compressed and indented, too',
    async (where) => {
      const memoryBytesMax = where === 'in memory' ? Infinity : 0;
      const storeBody = new BodyStore({ directory: tmpdir(), memoryBytesMax }).store;
      const fixture = await gatewayWith(2000, { storeBody });
      const headers = { 'Accept-Encoding': 'gzip' };
      const [plain, gzipped, pretty] = await Promise.all([
        fixture.request('/v1/kv/t/?recurse'),
        fixture.request('/v1/kv/t/?recurse', { headers }),
        fixture.request('/v1/kv/t/?recurse&pretty', { headers }),
      ]);
      expect(plain.text === treeOf(fixture)).toBe(true);
      expect(gzipped.headers['content-encoding']).toBe('gzip');
      expect(gunzipSync(gzipped.bytes).equals(plain.bytes)).toBe(true);
      expect(gunzipSync(pretty.bytes).toString() === treeOf(fixture, true)).toBe(true);
      expect(JSON.stringify(JSON.parse(treeOf(fixture, true)), null, 4)).toBe(
        treeOf(fixture, true).trimEnd(),
      );
    },
  );

  test('a watcher of a long list gets it with the change that woke it', async () => {
    const fixture = await gatewayWith(2000);
    const { index } = await fixture.request('/v1/kv/t/?recurse');
    const watcher = fixture.request(`/v1/kv/t/?recurse&index=${index}&wait=60s`);
    await fixture.untilWaiting(1);
    await fixture.put('/v1/kv/other', 'x');
    expect(fixture.live.stats.waiting).toBe(1);
    await fixture.put('/v1/kv/t/7', 'woken');
    const woken = await watcher;
    expect(woken.index).toBeGreaterThan(index);
    expect(woken.text === treeOf(fixture)).toBe(true);
  });

  test('a client that stops reading in the middle is closed in the end, and its file with it', async () => {
    const timeouts = { headersMs: 10_000, requestMs: 10_000, stalledMs: 300 };
    const storeBody = new BodyStore({ directory: tmpdir(), memoryBytesMax: 1e6 }).store;
    const fixture = await gatewayWith(40_000, { server: { timeouts }, storeBody });
    const client = await fixture.raw();
    client.write(get('/v1/kv/t/?recurse'));
    await client.until((text) => text.includes('"Key"'));
    client.socket.pause();
    // The list is not kept for others any more.
    await fixture.put('/v1/kv/t/1', 'new');
    expect((await fixture.request('/v1/kv/t/1')).status).toBe(200);
    while (fixture.server.connections > 1) await new Promise((resolve) => setTimeout(resolve, 50));
    client.socket.resume();
    await client.closed;
    expect(client.text.endsWith(']')).toBe(false);
    while (openFiles() > 0) await new Promise((resolve) => setTimeout(resolve, 20));
    expect(fixture.defects).toEqual([]);
  });

  test('a list whose file cannot be read breaks its connection, and never ends as valid JSON', async () => {
    const broken: StoredBody = {
      bytes: 1000,
      // oxlint-disable-next-line require-await -- it stands for a file
      async *chunks() {
        yield Buffer.from('[{"Key":"t/1"}');
        throw new Error('the disk failed');
      },
      gzipped: () => Promise.reject(new Error('not asked for')),
      whole: () => undefined,
      retain: () => undefined,
      release: () => undefined,
    };
    const fixture = await gatewayWith(2000, {
      storeBody: (steps) => ({ answer: { ...wholeAnswer(steps), body: '' }, stored: broken }),
    });
    await expect(fixture.request('/v1/kv/t/?recurse')).rejects.toThrow('aborted');
  });

  test('where there is no room for a long list, its client is told so and others are served', async () => {
    const storeBody = new BodyStore({ directory: '/dev/null/none', memoryBytesMax: 0 }).store;
    const fixture = await gatewayWith(2000, { storeBody });
    expect((await fixture.request('/v1/kv/t/?recurse')).status).toBe(500);
    expect(fixture.defects).toHaveLength(1);
    expect((await fixture.request('/v1/kv/t/1')).status).toBe(200);
  });
});
