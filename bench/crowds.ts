import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { startGateway } from '../test/support/gateway-process.ts';
import { ask } from './ask.ts';
import { Others } from './others.ts';

// Thousands of clients wait for the same answer, get it, and leave. The slowest GET of another client shows for how long each of
// these holds the event loop.

interface Crowd {
  readonly name: string;
  readonly clients: number;
  readonly keys: number;
  /** What follows the prefix of the keys in the URL. */
  readonly rest: string;
  readonly encoding?: 'gzip';
}

const crowds: readonly Crowd[] = [
  { name: '10,000 on one key', clients: 10_000, keys: 50, rest: '0?wait=5m' },
  { name: '2,000 on 100 keys', clients: 2000, keys: 100, rest: '?recurse' },
  { name: '2,000 on 100 keys, gzip', clients: 2000, keys: 100, rest: '?recurse', encoding: 'gzip' },
  { name: '2,000 on 2,000 keys', clients: 2000, keys: 2000, rest: '?recurse' },
  { name: '2,000 on 2,000 keys, gzip', clients: 2000, keys: 2000, rest: '?recurse', encoding: 'gzip' },
  { name: '200 on 30,000 keys', clients: 200, keys: 30_000, rest: '?recurse' },
  { name: '2,000 streams of changes', clients: 2000, keys: 100, rest: '?recurse&stream' },
];

const keysPerWrite = 50;
/** After so long without a byte, all clients are taken to wait, or to have their answers. */
const quietMs = 1500;
const buffer = Buffer.alloc(1024 * 1024);
let heardMs = 0;

const gateway = await startGateway({ args: ['-log-level=warn'] });
const others = new Others(gateway);
console.log('\n| waiting clients | all answered in | slowest GET: they come | are answered | leave |');
console.log('| --- | --- | --- | --- | --- |');
for (const [nth, crowd] of crowds.entries()) await measure(`crowd-${nth}/`, crowd);
others.stop();
await gateway.stop();

async function measure(prefix: string, { name, clients, keys, rest, encoding }: Crowd): Promise<void> {
  for (let first = 0; first < keys; first += keysPerWrite) await write(prefix, first);
  const listed = await fetch(`${gateway.url}/v1/kv/${prefix}?keys`);
  await listed.arrayBuffer();
  const url = `/v1/kv/${prefix}${rest}&index=${listed.headers.get('x-consul-index')}`;
  const request = `GET ${url} HTTP/1.1\r\nHost: bench\r\nAccept-Encoding: ${encoding ?? 'identity'}\r\n\r\n`;
  await others.noticed();
  const sockets: Socket[] = [];
  while (sockets.length < clients)
    sockets.push(...(await Promise.all(Array.from({ length: 100 }, () => asking(request)))));
  const comingMs = await slowestGetMs();
  const writtenMs = performance.now();
  await write(prefix, 0);
  const answeringMs = await slowestGetMs();
  if (heardMs < writtenMs) throw new Error(`${name}: nobody was answered`);
  for (const socket of sockets) socket.destroy();
  const figures = [heardMs - writtenMs, comingMs, answeringMs, await slowestGetMs()];
  console.log(
    `| ${[name, ...figures.map((ms) => `${Math.round(ms).toLocaleString('en')} ms`)].join(' | ')} |`,
  );
}

async function write(prefix: string, first: number): Promise<void> {
  const ops = Array.from({ length: keysPerWrite }, (_, nth) => ({
    KV: { Verb: 'set', Key: `${prefix}${first + nth}`, Value: randomBytes(100).toString('base64') },
  }));
  await ask(gateway, 'PUT', '/v1/txn', JSON.stringify(ops));
}

function heard(): boolean {
  heardMs = performance.now();
  return true;
}

async function asking(request: string): Promise<Socket> {
  const socket = connect({ port: gateway.httpPort, host: '127.0.0.1', onread: { buffer, callback: heard } });
  await once(socket, 'connect');
  socket.write(request);
  return socket;
}

/** From the last call until the gateway is quiet. */
async function slowestGetMs(): Promise<number> {
  do await sleep(quietMs);
  while (performance.now() - heardMs < quietMs / 2);
  return (await others.noticed()).slowestGetMs;
}
