import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { HttpFixture, get, putText } from './http-fixture.ts';

let gateway: HttpFixture;
beforeEach(async () => {
  gateway = await new HttpFixture().open();
});
afterEach(async () => gateway.close());

describe('blocking queries', () => {
  test('a change answers the query with the new body and a higher index', async () => {
    await gateway.put('/v1/kv/a', '1');
    const { index } = await gateway.request('/v1/kv/a');
    const waiting = gateway.request(`/v1/kv/a?index=${index}`);
    await gateway.untilWaiting(1);
    await gateway.put('/v1/kv/a', '2');
    const got = await waiting;
    expect([got.status, JSON.parse(got.text)]).toMatchObject([
      200,
      [{ Value: 'Mg==', ModifyIndex: got.index }],
    ]);
    expect(got.index).toBeGreaterThan(index);
  });

  test('the end of the wait answers with status 200, the current body and the same index', async () => {
    await gateway.put('/v1/kv/a', '1');
    const first = await gateway.request('/v1/kv/a');
    const waiting = gateway.request(`/v1/kv/a?index=${first.index}&wait=60ms`);
    await gateway.untilWaiting(1);
    await gateway.put('/v1/kv/unrelated', '1');
    const got = await waiting;
    expect([got.status, got.text, got.index]).toEqual([200, first.text, first.index]);
    expect(gateway.live.stats.waiting).toBe(0);
  });

  test('for a missing key the end of the wait answers with status 404 and the same index', async () => {
    const first = await gateway.request('/v1/kv/none');
    const waiting = gateway.request(`/v1/kv/none?index=${first.index}&wait=60ms`);
    await gateway.untilWaiting(1);
    await gateway.put('/v1/kv/unrelated', '1');
    expect(await waiting).toMatchObject({ status: 404, text: '', index: first.index });
  });

  test('creating, changing and deleting a watched key answers the query; writes of the same value and of other keys do not', async () => {
    await gateway.put('/v1/kv/pre', '1');
    const { index } = await gateway.request('/v1/kv/p/?recurse');
    const created = gateway.request(`/v1/kv/p/?recurse&index=${index}`);
    await gateway.untilWaiting(1);
    await gateway.put('/v1/kv/other', '1');
    await gateway.put('/v1/kv/p/a', '1');
    const first = await created;
    expect(first.status).toBe(200);
    const gone = gateway.request(`/v1/kv/p/a?index=${first.index}`);
    await gateway.untilWaiting(1);
    await gateway.put('/v1/kv/p/a', '1');
    await gateway.put('/v1/kv/p/b', '1');
    expect(gateway.live.stats.waiting).toBe(1);
    await gateway.request('/v1/kv/p/a', { method: 'DELETE' });
    const last = await gone;
    expect(last.status).toBe(404);
    expect(last.index).toBeGreaterThan(first.index);
  });

  test('an index that is too high is answered at once with the current one', async () => {
    await gateway.put('/v1/kv/a', '1');
    const { index } = await gateway.request('/v1/kv/a');
    for (const far of [index + 1_000_000, '18446744073709551615']) {
      const got = await gateway.request(`/v1/kv/a?index=${far}&wait=5m`);
      expect([got.status, got.index]).toEqual([200, index]);
    }
  });

  test('a query without an index, or with index 0, never blocks', async () => {
    await gateway.put('/v1/kv/a', '1');
    for (const query of ['index=0', 'wait=5m', 'index=', 'index=0&wait=5m']) {
      expect((await gateway.request(`/v1/kv/a?${query}`)).status).toBe(200);
    }
  });

  test('a wait ends when its client disconnects', async () => {
    const { index } = await gateway.request('/v1/kv/a');
    const client = await gateway.raw();
    client.write(get(`/v1/kv/a?index=${index}`));
    await gateway.untilWaiting(1);
    client.socket.destroy();
    await gateway.untilWaiting(0);
    expect(gateway.defects).toEqual([]);
  });

  test('1,000 clients that wait for one key need one evaluation', async () => {
    const { index } = await gateway.request('/v1/kv/a');
    const waiting = Array.from({ length: 1000 }, () => gateway.request(`/v1/kv/a?index=${index}`));
    await gateway.untilWaiting(1000);
    const { evaluations } = gateway.live.stats;
    await gateway.put('/v1/kv/a', 'now');
    const answers = await Promise.all(waiting);
    expect(new Set(answers.map((answer) => answer.text)).size).toBe(1);
    expect(answers.every((answer) => answer.status === 200)).toBe(true);
    expect(gateway.live.stats.evaluations).toBe(evaluations + 1);
  });
});

describe('a client in Lua, which writes indexes with 14 digits', () => {
  test.each(['+', '%2B'])(
    'waits and writes with the index that it was given, with %s in it',
    async (plus) => {
      await gateway.put('/v1/kv/a', '1');
      const { index } = await gateway.request('/v1/kv/a');
      const asInLua = (of: number): string => of.toExponential(13).replace(/0+e/, 'e').replace('+', plus);
      const waiting = gateway.request(`/v1/kv/a?raw&index=${asInLua(index)}`);
      await gateway.untilWaiting(1);
      const write = (of: number, text: string) => gateway.put(`/v1/kv/a?cas=${asInLua(of)}`, text);
      expect((await write(index, '2')).text).toBe('true');
      expect((await waiting).text).toBe('2');
      // The next version follows at once, and is told from the first all the same.
      expect((await write(index, '3')).text).toBe('false');
      const removed = await gateway.request(
        `/v1/kv/a?cas=${asInLua((await gateway.request('/v1/kv/a')).index)}`,
        {
          method: 'DELETE',
        },
      );
      expect(removed.text).toBe('true');
    },
  );
});

describe('a client behind a load balancer', () => {
  const gateways: HttpFixture[] = [];
  beforeEach(async () => {
    for (let i = 0; i < 2; i++)
      gateways.push(await new HttpFixture({ dispatcher: { hasPeers: () => true } }).open());
  });
  afterEach(async () => {
    for (const each of gateways.splice(0)) await each.close();
  });

  test('a client that alternates between gateways sees a change that one of them lacks, and does not poll in a loop', async () => {
    const [first, second] = gateways as [HttpFixture, HttpFixture];
    await first.put('/v1/kv/a', 'new');
    // The second gateway shows an older value with a higher index, because other changes reached it first.
    second.machine.nowUs += 1_000_000;
    await second.put('/v1/kv/a', 'old');
    await first.put('/v1/kv/other', '1');
    let { index } = await second.request('/v1/kv/a');
    const seen: string[] = [];
    const endMs = performance.now() + 7000;
    for (let turn = 0; performance.now() < endMs; turn++) {
      const got = await (turn % 2 === 0 ? first : second).request(`/v1/kv/a?raw&index=${index}&wait=5m`);
      seen.push(got.text);
      index = got.index;
    }
    expect(seen[0]).toBe('new');
    expect(seen.length).toBeLessThanOrEqual(4);
  }, 30_000);
});

describe('requests of one connection', () => {
  test('the requests of one connection are served in order, so a read sees the write before it', async () => {
    const client = await gateway.raw();
    const requests = Array.from(
      { length: 500 },
      (_, i) => putText('/v1/kv/seq', `value ${i}.`) + get('/v1/kv/seq?raw'),
    );
    client.write(requests.join(''));
    await client.until((text) => text.includes('value 499.'));
    const shown = [...client.text.matchAll(/value (\d+)\./g)].map((match) => Number(match[1]));
    expect(shown).toEqual(Array.from({ length: 500 }, (_, i) => i));
    expect(client.text.match(/HTTP\/1\.1 200 OK/g)).toHaveLength(1000);
  });

  test('requests behind a blocking query wait for it, and are dropped when the connection is reset', async () => {
    await gateway.put('/v1/kv/a', '1');
    const { index } = await gateway.request('/v1/kv/a');
    const client = await gateway.raw();
    client.write(get(`/v1/kv/a?index=${index}`).repeat(50) + putText('/v1/kv/never', 'x'));
    await gateway.untilWaiting(1);
    await gateway.put('/v1/kv/unrelated', 'x');
    expect(gateway.live.stats.waiting).toBe(1);
    client.socket.resetAndDestroy();
    await gateway.untilWaiting(0);
    await gateway.put('/v1/kv/a', '2');
    expect((await gateway.request('/v1/kv/never')).status).toBe(404);
    expect(gateway.live.stats.waiting).toBe(0);
  });

  test('requests behind a blocking query are served when it is answered', async () => {
    await gateway.put('/v1/kv/a', '1');
    const { index } = await gateway.request('/v1/kv/a');
    const client = await gateway.raw();
    client.write(get(`/v1/kv/a?index=${index}`) + putText('/v1/kv/behind', 'x') + get('/v1/kv/behind?raw'));
    await gateway.untilWaiting(1);
    expect((await gateway.request('/v1/kv/behind')).status).toBe(404);
    await gateway.put('/v1/kv/a', '2');
    await client.until((text) => (text.match(/HTTP\/1\.1 200 OK/g) ?? []).length === 3);
    expect((await gateway.request('/v1/kv/behind?raw')).text).toBe('x');
  });
});
