import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { text as textOf } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { openTcpGate, type TcpGate } from '../../../support/tcp-gates.ts';
import { MigratingGateway } from '../../migrating-gateway.ts';
import { FakeServer, type Seen } from '../../fake-consul/server.ts';

jest.setTimeout(60_000);

// A cut link keeps its connections open and delivers nothing. The time limits here are too long to end a test.

const limits = { timeoutMs: 600_000, noticeMs: 100 };
const probe = '/v1/status/leader';

let sources: readonly FakeServer[];
let gates: readonly TcpGate[];
let migrating: MigratingGateway;

beforeEach(async () => {
  sources = await Promise.all([new FakeServer().open(), new FakeServer().open()]);
  gates = await Promise.all(sources.map(({ address }) => openTcpGate(Number(new URL(address).port))));
  const addresses = gates.map(({ port }) => `127.0.0.1:${port}`);
  const passthrough = new FakePhases(ruleOf('kv', '', 'passthrough'));
  migrating = await new MigratingGateway(addresses[0], passthrough, { addresses, ...limits }).open();
  for (const [at, source] of sources.entries()) source.set('where', `at ${at}`);
});
afterEach(async () => {
  await migrating.close();
  await Promise.all(gates.map((gate) => gate.close()));
  await Promise.all(sources.map((source) => source.close()));
});

const at = (n: number): FakeServer => sources[n] as FakeServer;
const valueOf = (text: string): string => {
  const [entry] = JSON.parse(text) as { Value: string }[];
  return Buffer.from(entry?.Value ?? '', 'base64').toString();
};
const where = async (): Promise<string> => valueOf((await migrating.http.request('/v1/kv/where')).text);
const put = async (value: string): Promise<string> =>
  (await migrating.http.request('/v1/kv/written', { method: 'PUT', body: value })).text;
const writesAt = (n: number): readonly string[] =>
  at(n)
    .seen.filter(({ method }) => method === 'PUT')
    .map(({ body }) => body);

/** Resolves with the next such request that a source gets. */
function heard(n: number, isWanted: (seen: Seen) => boolean): Promise<Seen> {
  return new Promise((resolve) => {
    at(n).bend = (seen) => {
      if (isWanted(seen)) resolve(seen);
      return undefined;
    };
  });
}

/** Resolves when so many addresses are in trouble. */
async function inTrouble(count: number): Promise<void> {
  for (;;) {
    const status = migrating.proxy?.status as { readonly inTrouble: readonly string[] } | undefined;
    if (status?.inTrouble.length === count) return;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

test('a read over a cut link is answered by another address, and so are later requests', async () => {
  expect(await where()).toBe('at 0');
  gates[0]?.cut();
  expect(await where()).toBe('at 1');
  expect(await put('x')).toBe('true');
  expect([writesAt(0), writesAt(1)]).toEqual([[], ['x']]);
  expect(migrating.gateway.base.complaints).toHaveLength(1);
});

test('a write that Consul may have seen goes to no other address, and is answered once the link is healed', async () => {
  await where();
  gates[0]?.cut();
  const writing = put('once');
  await inTrouble(1);
  expect(await where()).toBe('at 1');
  expect(writesAt(1)).toEqual([]);
  gates[0]?.heal();
  expect(await writing).toBe('true');
  expect([writesAt(0), writesAt(1)]).toEqual([['once'], []]);
});

test('a dual write that waits on a cut link keeps no write of another key waiting', async () => {
  migrating.phases.set(ruleOf('kv', '', 'dual'));
  await put('before');
  gates[0]?.cut();
  const writing = put('waits');
  await inTrouble(1);
  expect((await migrating.http.request('/v1/kv/other', { method: 'PUT', body: 'x' })).text).toBe('true');
  gates[0]?.heal();
  expect(await writing).toBe('true');
});

test('a write that Consul cannot have seen goes to another address', async () => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => void sockets.push(socket)).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const { port } = silent.address() as { port: number };
  const addresses = [`https://127.0.0.1:${port}`, at(1).address];
  const passthrough = new FakePhases(ruleOf('kv', '', 'passthrough'));
  const other = await new MigratingGateway(addresses[0], passthrough, { addresses, ...limits }).open();
  const answer = await other.http.request('/v1/kv/written', { method: 'PUT', body: 'x' });
  expect([answer.text, writesAt(1)]).toEqual(['true', ['x']]);
  await other.close();
  for (const socket of sockets) socket.destroy();
  silent.close();
});

/** Sends a request as it is written, and returns the status. `rest` has further headers, the empty line and the body. */
async function statusOf(request: string, rest = '\r\n'): Promise<string | undefined> {
  const socket = connect(migrating.http.port, '127.0.0.1');
  socket.write(`${request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n${rest}`);
  return (await textOf(socket)).split(' ')[1];
}

const renewal = 'PUT /v1/session/renew/00000000-0000-0000-0000-000000000001';
const chunked = 'Transfer-Encoding: chunked\r\n\r\n';
const emptyBodies = [
  ['without a length', '\r\n'],
  ['with the length 0', 'Content-Length: 0\r\n\r\n'],
  ['in no chunks', `${chunked}0\r\n\r\n`],
] as const;
const writesWithoutBody = [
  renewal,
  'PUT /v1/session/destroy/00000000-0000-0000-0000-000000000001',
  'PUT /v1/kv/empty',
  'DELETE /v1/kv/gone',
  'DELETE /v1/newer',
];
const bodiesAt = (n: number): readonly string[] =>
  at(n).seen.flatMap(({ method, body }) => (method === 'GET' ? [] : [body]));

test.each([
  ...writesWithoutBody.flatMap((request) =>
    emptyBodies.map(([how, rest]) => [request, how, rest, ''] as const),
  ),
  ['POST /v1/newer', 'with a streamed body', `${chunked}2\r\n{}\r\n0\r\n\r\n`, '{}'] as const,
])('%s %s goes to another address if the first refuses the connection', async (request, _, rest, body) => {
  await gates[0]?.close();
  at(1).bend = () => ({ status: 200, body: '[]' });
  expect([await statusOf(request, rest), bodiesAt(1)]).toEqual(['200', [body]]);
});

test.each(['PUT', 'POST', 'DELETE'])(
  'the streamed body of a %s arrives as its body, also if it reads like a request',
  async (method) => {
    const body = 'DELETE /v1/kv/where HTTP/1.1\r\nHost: localhost\r\n\r\n';
    at(0).bend = () => ({ status: 200, body: '[]' });
    const status = await statusOf(
      `${method} /v1/newer`,
      `${chunked}${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`,
    );
    expect([status, bodiesAt(0)]).toEqual(['200', [body]]);
  },
);

function breakFirstConnection(): void {
  at(0).bend = (_seen, _res, socket) => {
    if (bodiesAt(0).length !== 1) return { status: 200, body: '[]' };
    socket.destroy();
    return 'handled';
  };
  at(1).bend = () => ({ status: 200, body: '[]' });
}

test.each(emptyBodies)('a renewal %s is sent again after its connection broke', async (_, rest) => {
  breakFirstConnection();
  expect(await statusOf(renewal, rest)).toBe('200');
});

test.each(writesWithoutBody.slice(1))('%s is not sent again after its connection broke', async (request) => {
  breakFirstConnection();
  expect([await statusOf(request), bodiesAt(0), bodiesAt(1)]).toEqual(['500', [''], []]);
});

test('a renewal over a cut link is answered by another address', async () => {
  await where();
  gates[0]?.cut();
  at(1).bend = () => ({ status: 200, body: '[]' });
  expect([await statusOf(renewal), bodiesAt(1)]).toEqual(['200', ['']]);
});

test('a blocking query goes on at another address', async () => {
  const first = await migrating.http.request('/v1/kv/where');
  const atFirst = heard(0, ({ url }) => url.includes('index='));
  const waiting = migrating.http.request(`/v1/kv/where?index=${first.index}&wait=600s`);
  await atFirst;
  gates[0]?.cut();
  const atSecond = heard(1, ({ url }) => url.includes('index='));
  await where();
  await atSecond;
  at(1).set('where', 'changed');
  expect(valueOf((await waiting).text)).toBe('changed');
});

test('an address that answers again is used again', async () => {
  await where();
  gates[0]?.cut();
  expect(await where()).toBe('at 1');
  gates[0]?.heal();
  await inTrouble(0);
  expect(await where()).toBe('at 1');
  gates[1]?.cut();
  expect(await where()).toBe('at 0');
});

test('a slow answer is waited for while the address answers probes', async () => {
  const probed = heard(0, ({ url }) => url === probe);
  const bend = at(0).bend;
  at(0).bend = (seen, res, socket) => {
    if (!seen.url.startsWith('/v1/kv/')) return bend(seen, res, socket);
    void probed.then(() => setImmediate(() => res.writeHead(200).end('[{"Value":"c2xvdw=="}]')));
    return 'handled';
  };
  expect(await where()).toBe('slow');
  expect(at(1).seen).toEqual([]);
});

test('requests move from a server without a leader to one that has a leader', async () => {
  at(0).bend = ({ url }) => (url === probe ? { status: 200, body: '""' } : 'handled');
  expect(await where()).toBe('at 1');
});

test.each([0, 1])('when no address answers, requests wait for address %d if it answers first', async (n) => {
  await where();
  for (const gate of gates) gate.cut();
  const waiting = where();
  await inTrouble(2);
  gates[n]?.heal();
  expect(await waiting).toBe(`at ${n}`);
});

test('a read that every address breaks off fails at once', async () => {
  for (const source of sources) {
    source.bend = (_seen, _res, socket) => {
      socket.destroy();
      return 'handled';
    };
  }
  expect(await statusOf('GET /v1/kv/where')).toBe('500');
  expect([at(0).seen.length, at(1).seen.length]).toEqual([2, 1]);
});
