import type { SourceAnswer } from '../../../migration/consul/proxy/source-proxy.ts';
import type { KvEntry } from '../../../migration/consul/read/consul-reader.ts';
import type { FakeConsul } from './fake-consul.ts';

export interface FakeReply {
  readonly status: number;
  /** 0: the response has none. */
  readonly index: number;
  readonly body: string;
  readonly contentType: string;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface TxnOp {
  readonly Verb: string;
  readonly Key: string;
  readonly Value?: string;
  readonly Index?: number;
}

/** Serves as much of Consul's HTTP API as dual writes, steps and shadow reads use. It never blocks. */
export function respond(consul: FakeConsul, method: string, url: string, body = ''): FakeReply {
  const [path = '', query = ''] = url.split('?', 2);
  if (path === '/v1/txn') return transact(consul, operationsOf(body));
  if (path === '/v1/catalog/datacenters') return json([consul.selfAnswer.datacenter], 0);
  if (path === '/v1/catalog/service/consul') {
    const servers = consul.serverIds.map((ID) => ({ ID, Node: `node-${ID}` }));
    return json(servers, consul.index);
  }
  const key = decodeURIComponent(path.slice('/v1/kv/'.length));
  if (method === 'GET') return read(consul, key, new URLSearchParams(query));
  return json(true, method === 'PUT' ? consul.set(key, body) : consul.delete(key));
}

export function operationsOf(body: string): readonly TxnOp[] {
  return (JSON.parse(body) as readonly { readonly KV: TxnOp }[]).map(({ KV }) => KV);
}

export function headersOf({ index, contentType, headers }: FakeReply): Record<string, string> {
  return {
    ...(contentType !== '' && { 'Content-Type': contentType }),
    ...(index !== 0 && { 'X-Consul-Index': String(index) }),
    'X-Consul-Knownleader': 'true',
    ...headers,
  };
}

/** The reply as `SourceProxy` would return it. */
export function asAnswer(reply: FakeReply): SourceAnswer {
  const headers = new Map(
    Object.entries(headersOf(reply)).map(([name, value]) => [name.toLowerCase(), value]),
  );
  const header = (name: string): string | undefined => headers.get(name.toLowerCase()) || undefined;
  return { kind: 'answer', status: reply.status, header, body: Buffer.from(reply.body) };
}

/** A list has the index of the last write of any key. */
function read(consul: FakeConsul, key: string, query: URLSearchParams): FakeReply {
  const none = { status: 404, index: consul.index, body: '', contentType: '' };
  if (query.has('recurse') || query.has('keys')) {
    const list = query.has('keys') ? consul.names(key) : consul.under(key).map(shown);
    return list.length === 0 ? none : json(list, consul.index);
  }
  const entry = consul.entries.get(key);
  if (entry === undefined) return none;
  if (!query.has('raw')) return json([shown(entry)], entry.modifyIndex);
  return { status: 200, index: entry.modifyIndex, body: consul.text(key) ?? '', contentType: 'text/plain' };
}

function transact(consul: FakeConsul, ops: readonly TxnOp[]): FakeReply {
  const errors = ops.flatMap((op, OpIndex) => {
    const What = refusalOf(op, consul.entries.get(op.Key)?.modifyIndex);
    return What === undefined ? [] : [{ OpIndex, What }];
  });
  if (errors.length > 0) return { ...json({ Results: null, Errors: errors }, 0), status: 409 };
  const results: object[] = [];
  consul.commit(() => {
    for (const { Verb, Key, Value = '' } of ops) {
      if (Verb === 'delete' || Verb === 'delete-cas') consul.remove(Key);
      if (Verb === 'delete-tree') consul.removeTree(Key);
      if (Verb === 'set' || Verb === 'cas') consul.store(Key, Buffer.from(Value, 'base64').toString());
      const entry = Verb.startsWith('delete') ? undefined : consul.entries.get(Key);
      if (entry !== undefined)
        results.push({ KV: { ...shown(entry), ...(Verb !== 'get' && { Value: null }) } });
    }
  });
  return json({ Results: results, Errors: null }, 0);
}

function refusalOf({ Verb, Key, Index }: TxnOp, present: number | undefined): string | undefined {
  const key = JSON.stringify(Key);
  if (Verb === 'cas' && (present ?? 0) !== Index) return `failed to set key ${key}, index is stale`;
  if (Verb === 'delete-cas' && (present ?? Index) !== Index)
    return `failed to delete key ${key}, index is stale`;
  if (Verb !== 'check-index') return undefined;
  if (present === undefined) return `failed to check index, key ${key} doesn't exist`;
  return present === Index
    ? undefined
    : `failed index check for key ${key}, current modify index ${present} != ${Index}`;
}

function shown(entry: KvEntry): object {
  return {
    LockIndex: entry.lockIndex,
    Key: entry.key,
    Flags: Number(entry.flags),
    Value: entry.value.length === 0 ? null : Buffer.from(entry.value).toString('base64'),
    ...(entry.session !== '' && { Session: entry.session }),
    CreateIndex: entry.createIndex,
    ModifyIndex: entry.modifyIndex,
  };
}

function json(body: unknown, index: number): FakeReply {
  return { status: 200, index, body: JSON.stringify(body), contentType: 'application/json' };
}
