import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { ReplicationReader } from '../../../../migration/replication/reader/replication-reader.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { openTcpGate, type TcpGate } from '../../../support/tcp-gates.ts';
import { FakeServer } from '../../fake-consul/server.ts';
import { HttpReplicationReader } from '../../../../migration/replication/reader/http-replication-reader.ts';
import { openConsul } from '../../../../migration/consul/consul.ts';

jest.setTimeout(60_000);

// A cut link keeps its connections open and delivers nothing. The time limits here are too long to end a test.

const timeoutMs = 600_000;

let source: FakeServer;
let gates: readonly TcpGate[];
let proxy: SourceProxy;
let reader: ReplicationReader;

beforeEach(async () => {
  source = await new FakeServer().open();
  const port = Number(new URL(source.address).port);
  gates = await Promise.all([openTcpGate(port), openTcpGate(port)]);
  const addresses = gates.map((gate) => `127.0.0.1:${gate.port}`);
  const settings = sourceSettings(source.address, { addresses, timeoutMs, noticeMs: 100 });
  const gateway = new LiveGateway();
  proxy = new SourceProxy(gateway, settings);
  reader = new HttpReplicationReader(openConsul(gateway, proxy, settings).with({ staysAtAddress: true }));
  source.set('a', 'one');
});
afterEach(async () => {
  proxy.close();
  await Promise.all(gates.map((gate) => gate.close()));
  await source.close();
});

const value = async (): Promise<string | undefined> => {
  const read = await reader.get('a', {});
  return read.kind === 'read' ? Buffer.from(read.entry?.value ?? '').toString() : undefined;
};

test('a request over a cut link rejects as unreachable, and the next goes to another address', async () => {
  expect(await value()).toBe('one');
  const first = reader.address;
  gates[0]?.cut();
  await expect(value()).rejects.toMatchObject({ kind: 'unreachable' });
  expect(reader.address).not.toBe(first);
  expect(await value()).toBe('one');
});

test('so does a blocking query that is under way then', async () => {
  await value();
  const waiting = reader.get('a', { waiting: { index: source.index, waitMs: 60_000 } });
  while (!source.seen.some(({ url }) => url.includes('index=')))
    await new Promise((end) => setTimeout(end, 5));
  gates[0]?.cut();
  await expect(value()).rejects.toMatchObject({ kind: 'unreachable' });
  await expect(waiting).rejects.toMatchObject({ kind: 'unreachable' });
});

test('a request that its caller aborts does not count against the address', async () => {
  const gone = new AbortController();
  source.bend = () => {
    gone.abort();
    return 'handled';
  };
  await expect(reader.get('a', { signal: gone.signal })).rejects.toMatchObject({ kind: 'aborted' });
  source.bend = () => undefined;
  const before = reader.address;
  await value();
  expect(reader.address).toBe(before);
});

test('requests of clients avoid an address that the copying has found cut', async () => {
  const cut = reader.address;
  gates[0]?.cut();
  await expect(value()).rejects.toMatchObject({ kind: 'unreachable' });
  expect(proxy.status).toMatchObject({ address: reader.address, inTrouble: [cut] });
});
