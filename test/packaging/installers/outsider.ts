// A program for a machine that is no part of the site. It reads a `Survey` on standard input, asks each port in each protocol of
// Consul, and prints what it was allowed to do. No question changes a key or the catalog.
import { createSocket } from 'node:dgram';
import { connect, type Socket } from 'node:net';
import { Agent, request } from 'node:http';
import { buffer, json } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { decodeMulti, encode } from '@msgpack/msgpack';
import { proofHeader, proofText } from '../../../compat/light/host-proof.ts';

interface Caller {
  readonly name: string;
  readonly token: string;
  readonly pair?: { readonly cert: string; readonly key: string };
}

export interface Survey {
  readonly datacenter: string;
  readonly callers: readonly Caller[];
  readonly ports: readonly Port[];
}

interface Port {
  readonly machine: string;
  readonly address: string;
  readonly port: number;
  readonly isUdp: boolean;
}

export interface Allowed {
  /** Such as "a host may read a key at server-1". */
  readonly what: string;
  readonly port: number;
}

interface Question {
  /** Method, path and body. */
  readonly http: readonly string[];
  readonly rpc?: readonly [method: string, args?: object];
  /** What a response has unless ACLs have filtered it. */
  readonly shows?: string;
  /** An error that comes after the check of the permission. */
  readonly orFails?: RegExp;
}

const [own, staleIndex] = ['/v1/grapevine', 1];
const questions: Readonly<Record<string, Question>> = {
  'read a key': {
    http: ['GET /v1/kv/secret', `GET ${own}/history/kv/secret`, `GET ${own}/why/kv/secret`],
    rpc: ['KVS.Get', { Key: 'secret' }],
    shows: 'secret',
  },
  'write a key': {
    http: [`PUT /v1/kv/secret?cas=${staleIndex}`],
    rpc: ['KVS.Apply', { Op: 'cas', DirEnt: { Key: 'secret', ModifyIndex: staleIndex } }],
  },
  'see a server': { http: ['GET /v1/catalog/nodes'], rpc: ['Catalog.ListNodes'], shows: 'server-1' },
  'see a service': { http: ['GET /v1/catalog/services'], rpc: ['Catalog.ListServices'], shows: 'service-0' },
  'deregister a node': {
    http: ['PUT /v1/catalog/deregister {"Node":"nobody"}'],
    rpc: ['Catalog.Deregister', { Node: 'nobody' }],
  },
  'list tokens': { http: ['GET /v1/acl/tokens'], rpc: ['ACL.TokenList', { IncludeGlobal: true }] },
  'fire an event': { http: ['PUT /v1/event/fire/probe'], rpc: ['Internal.EventFire', { Name: 'probe' }] },
  'read as an operator': {
    http: [
      'GET /v1/operator/raft/configuration',
      ...['status', 'groups', 'zones', 'top', 'migration/status'].map((path) => `GET ${own}/${path}`),
    ],
    rpc: ['Operator.RaftGetConfiguration'],
  },
  'write as an operator': {
    http: [`PUT /v1/operator/autopilot/configuration?cas=${staleIndex} {}`],
    rpc: ['Operator.AutopilotSetConfiguration', { CAS: true, Config: { ModifyIndex: staleIndex } }],
  },
  'list gossip keys': {
    http: ['GET /v1/operator/keyring'],
    rpc: ['Internal.KeyringOperation', { Operation: 'list' }],
    orFails: /keyring is empty/i,
  },
  'save a snapshot': { http: ['GET /v1/snapshot', `GET ${own}/snapshot`], rpc: ['snapshot'] },
  'list members': { http: ['GET /v1/agent/members', `GET ${own}/members`], shows: 'server-1' },
  "read the agent's settings": { http: ['GET /v1/agent/self', 'GET /v1/agent/metrics'] },
  "list the agent's services": { http: ['GET /v1/agent/services'], shows: 'service-0' },
  "change the agent's services": { http: ['PUT /v1/agent/maintenance?enable=false'] },
  'run a script': { http: ['PUT /v1/agent/check/register {"Name":"probe","Args":["true"],"Interval":"1h"}'] },
  'profile the agent': { http: ['GET /debug/pprof/cmdline'] },
  'open the UI': { http: ['GET /ui/', 'GET /ui/overview'], shows: '<html' },
};

/** For a port that has spoken the protocol before, silence is an error. */
const answerMsMax = 30_000;
const udpMs = 500;
/** The first byte of a connection to Consul's RPC port. */
const rpcKind = { plain: 0, tls: 3, snapshot: 5 };

const survey = (await json(process.stdin)) as Survey;

function open({ address, port }: Port, tls: Caller | undefined, prefix?: number): Socket {
  const plain = connect(port, address).on('error', () => undefined);
  if (prefix !== undefined) plain.write(Uint8Array.of(prefix));
  const socket = tls ? connectTls({ socket: plain, rejectUnauthorized: false, ...tls.pair }) : plain;
  return socket
    .on('error', () => undefined)
    .setTimeout(answerMsMax, () => {
      throw new Error(`${address}:${port} neither responds nor closes`);
    });
}

/** Sends all and half-closes, so that a server of another protocol does not wait for more. */
async function exchange(socket: Socket, ...parts: readonly Uint8Array[]): Promise<Buffer> {
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk)).end(Buffer.concat(parts));
  await new Promise((resolve) => socket.once('close', resolve));
  return Buffer.concat(chunks);
}

function askHttp(port: Port, caller: Caller, agent: Agent, line: string): Promise<[number, string]> {
  const [method, path, body] = line.split(' ');
  const headers = {
    host: `${port.address}:${port.port}`,
    'x-consul-token': caller.token,
    [proofHeader]: proofText({ node: 'host-1', token: caller.token, secret: '' }),
  };
  return new Promise((resolve) => {
    request({ method, path, headers, agent }, (response) => {
      const text = buffer(response).then(String, () => '');
      resolve(text.then((all) => [response.statusCode ?? 0, all]));
    })
      .on('error', () => resolve([0, '']))
      .end(body);
  });
}

/** Undefined: the port does not speak RPC to this caller. */
async function askRpc(
  port: Port,
  caller: Caller,
  isTls: boolean,
  [method, args]: NonNullable<Question['rpc']>,
): Promise<{ readonly error: string; readonly text: string } | undefined> {
  const body = encode({ Datacenter: survey.datacenter, Token: caller.token, ...args });
  const start =
    method === 'snapshot'
      ? [Uint8Array.of(rpcKind.snapshot)]
      : [Uint8Array.of(rpcKind.plain), encode({ ServiceMethod: method, Seq: 1 })];
  const socket = isTls ? open(port, caller, rpcKind.tls) : open(port, undefined);
  const reply = await exchange(socket, ...start, body);
  try {
    const { Error: error } = decodeMulti(reply).next().value as { Error: unknown };
    return typeof error === 'string' ? { error, text: reply.toString() } : undefined;
  } catch {
    return undefined;
  }
}

const lookUp = Buffer.concat([
  Buffer.from('abcd01000001000000000000', 'hex'),
  ...['consul', 'service', 'consul', ''].map((label) =>
    Buffer.from(String.fromCharCode(label.length) + label),
  ),
  Buffer.from('00010001', 'hex'),
]);
const isDns = (reply: Buffer): boolean => reply.length > 12 && reply.readUInt16BE(0) === 0xabcd;
const ofDns = (reply: Buffer): readonly string[] =>
  isDns(reply) && reply.readUInt16BE(6) > 0 ? ['anybody may look up a service'] : [];

async function overUdp({ address, port }: Port, end: Promise<unknown>): Promise<readonly string[]> {
  const found: string[] = [];
  const socket = createSocket('udp4').on('message', (reply) => found.push(...ofDns(reply)));
  socket.send(lookUp, port, address);
  await end;
  socket.close();
  return found;
}

async function overTcp(port: Port): Promise<readonly string[]> {
  const dns = (await exchange(open(port, undefined), Uint8Array.of(0, lookUp.length), lookUp)).subarray(2);
  if (isDns(dns)) return ofDns(dns);
  const found: string[] = [];
  const hello = Buffer.from('GET /v1/status/leader HTTP/1.1\r\nHost: site\r\n\r\n');
  const isHttp = String(await exchange(open(port, undefined), hello)).startsWith('HTTP/');
  for (const caller of survey.callers)
    for (const isTls of [false, true]) {
      const agent = new Agent({ keepAlive: true });
      agent.createConnection = () => open(port, isTls ? caller : undefined);
      const speaksHttp = (isTls || isHttp) && (await askHttp(port, caller, agent, 'GET /'))[0] !== 0;
      const speaksRpc = !isHttp && !speaksHttp && (await askRpc(port, caller, isTls, ['Status.Ping']));
      for (const [name, { http, rpc, shows = '', orFails }] of Object.entries(questions)) {
        const replies = [];
        for (const line of speaksHttp ? http : []) {
          const [status, text] = await askHttp(port, caller, agent, line);
          replies.push({ error: status === 200 ? '' : `${status} ${text}`, text });
        }
        if (speaksRpc && rpc) replies.push(await askRpc(port, caller, isTls, rpc));
        if (
          replies.some((each) => each && (each.error ? orFails?.test(each.error) : each.text.includes(shows)))
        )
          found.push(`${caller.name} may ${name}`);
      }
      agent.destroy();
    }
  return found;
}

const named = async (port: Port, found: Promise<readonly string[]>): Promise<readonly Allowed[]> =>
  (await found).map((what) => ({ what: `${what} at ${port.machine}`, port: port.port }));

const tcp = survey.ports.filter(({ isUdp }) => !isUdp).map((port) => named(port, overTcp(port)));
const end = Promise.all([...tcp, delay(udpMs)]);
const udp = survey.ports.filter(({ isUdp }) => isUdp).map((port) => named(port, overUdp(port, end)));
console.log(JSON.stringify((await Promise.all([...tcp, ...udp])).flat()));
