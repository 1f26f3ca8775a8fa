import { routeTable } from '../../../compat/routes/table.ts';
import type { Method, Read, RouteResult } from '../../../compat/wire/http.ts';
import { serveLocally } from '../../../compat/routes/serve-locally.ts';
import { Router } from '../../../compat/http/router.ts';
import { parseGoDuration } from '../../../compat/wire/go-duration.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { kvEntry, type KvEntry } from '../../../src/state/kv/kv.ts';
import { keyOfTopic, topic } from '../../../src/state/topics.ts';
import { waitAbove } from '../../support/live-queries.ts';
import { apiRequest, StateFixture } from '../../support/state.ts';
import type { EventQueue } from './event-queue.ts';
import type { Command } from '../../../src/state/command.ts';
import type { ReadView } from '../../../src/state/store.ts';

/** A version of a key at Consul; null for a deletion. */
interface Version {
  readonly index: number;
  readonly text: string | null;
}

export interface SourceReply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** A cluster at one moment: its server, and the commands that it has applied. */
export interface ConsulSnapshot {
  readonly serverId: string;
  readonly log: readonly { readonly nowUs: number; readonly command: Command }[];
}

const router = new Router(routeTable);
const serverIds = {
  own: '5eed0000-0000-4000-8000-000000000001',
  other: '5eed0000-0000-4000-8000-000000000002',
};
/** Where its indexes begin: far below the clocks of the gateways, as those of a Consul are. */
const firstIndex = 1000;

/**
 * The Consul of a simulated migration: one server, whose state follows Consul's rules as this project's own routes do,
 * which are compared with a real Consul elsewhere. Its indexes are small numbers. It keeps every version of each key.
 */
export class SimSource {
  readonly #queue: EventQueue;
  #serverId = serverIds.own;
  #state = emptyCluster(serverIds.own);
  #log: ConsulSnapshot['log'][number][] = [];
  /** Each ends a blocking query. */
  readonly #waiting = new Set<() => void>();
  readonly #versions = new Map<string, Version[]>();
  /** When sessions have ended, by id. */
  readonly endedMs = new Map<string, number>();
  /** Is told of each change of a key. */
  onChange: (key: string) => void = () => {};

  constructor(queue: EventQueue) {
    this.#queue = queue;
  }

  get view(): ReadView {
    return this.#state.store;
  }

  snapshot(): ConsulSnapshot {
    return { serverId: this.#serverId, log: [...this.#log] };
  }

  /** Restores a snapshot. As in Consul, entries get their old indexes back, later writes get higher ones, and blocking queries return. */
  restore({ serverId, log }: ConsulSnapshot): void {
    const { nowUs } = this.#state;
    const index = this.index + 1;
    const state = emptyCluster(serverId);
    for (const each of log) {
      state.nowUs = each.nowUs;
      state.step(each.command);
    }
    state.nowUs = nowUs + 1000;
    [this.#serverId, this.#state, this.#log] = [serverId, state, [...log]];
    for (const [key, versions] of this.#versions) {
      const entry = this.entry(key);
      versions.push({ index, text: entry === undefined ? null : new TextDecoder().decode(entry.value) });
    }
    for (const end of this.#waiting) end();
  }

  /** From now on an empty cluster with another server responds at the same address. */
  replace(): void {
    this.restore({ serverId: serverIds.other, log: [] });
  }

  /** Carries out a request that has arrived. Answers how to give it up. */
  serve(
    method: Method,
    path: string,
    body: Uint8Array | undefined,
    reply: (answer: SourceReply) => void,
  ): () => void {
    const own = ownAnswer(path, this.#serverId);
    if (own !== undefined) {
      reply(own);
      return () => {};
    }
    const request = apiRequest(method, path, body === undefined ? undefined : new TextDecoder().decode(body));
    const match = router.match(request.path);
    if (match === undefined) throw new Error(`the source has no ${method} ${path}`);
    const { context } = this.#state;
    const result = serveLocally({ request: { ...request, rest: match.rest }, route: match.route, context });
    if (result.kind === 'deferred') {
      void result.reply.then((made) => reply(this.#write(made, path)));
      return () => {};
    }
    if (result.kind !== 'read') {
      reply(this.#write(result, path));
      return () => {};
    }
    const index = Number(request.query.get('index') || 0);
    const now = this.#read(result);
    if (index === 0 || now.index > index) {
      reply(now.reply);
      return () => {};
    }
    return this.#wait(result, index, request.query.get('wait'), reply);
  }

  /** Writes a key directly at Consul. */
  put(key: string, text: string | null): void {
    this.serve(
      text === null ? 'DELETE' : 'PUT',
      `/v1/kv/${key}`,
      text === null ? undefined : new TextEncoder().encode(text),
      () => {},
    );
  }

  get(key: string): string | null {
    return this.#versions.get(key)?.at(-1)?.text ?? null;
  }

  get index(): number {
    return this.#state.replica.highestIndex;
  }

  /** The keys below a prefix that were last written or deleted at this index or before. */
  unchangedSince(prefix: string, index: number): readonly string[] {
    return [...this.#versions]
      .filter(([key, versions]) => key.startsWith(prefix) && versions.every((each) => each.index <= index))
      .map(([key]) => key);
  }

  /** The session that holds a key's lock; null: none does. */
  holder(key: string): string | null {
    const row = this.#state.store.get(Kind.kv, key);
    return row?.value ? row.ix : null;
  }

  entry(key: string): KvEntry | undefined {
    const row = this.#state.store.get(Kind.kv, key);
    return row && kvEntry(row);
  }

  /** A request directly at Consul that is answered at once. Returns the body. */
  ask(method: Method, path: string, body = ''): string {
    let text = '';
    this.serve(
      method,
      path,
      new TextEncoder().encode(body),
      (reply) => (text = new TextDecoder().decode(reply.body)),
    );
    return text;
  }

  /** The value of a key at an index; undefined when the key was never written by then. */
  textAt(key: string, index: number): string | null | undefined {
    return this.#versions.get(key)?.findLast((each) => each.index <= index)?.text;
  }

  /** Whether a key was written at this index. */
  wrote(key: string, index: number): boolean {
    return this.#versions.get(key)?.some((each) => each.index === index) === true;
  }

  /** A record of what a key is now, as a gateway copies it. Undefined: it was never there. */
  record(key: string): MirrorRecord | undefined {
    const row = this.#state.store.get(Kind.kv, key);
    if (row === undefined) return undefined;
    const { stamp, born, value, ix } = row;
    return { kind: Kind.kv, key, stamp, born, value, ix };
  }

  #write(result: RouteResult, path: string): SourceReply {
    if (result.kind === 'reply') return replyOf(result.status, result.body, result.contentType);
    if (result.kind !== 'write') throw new Error(`the source cannot serve a ${result.kind}: ${path}`);
    // Lock-delays go by this clock, and so do the indexes.
    this.#state.nowUs = Math.max(this.#state.nowUs, firstIndex + Math.floor(this.#queue.nowMs) * 1000);
    this.#log.push({ nowUs: this.#state.nowUs, command: result.command });
    const { outcome, touched } = this.#state.step(result.command);
    for (const name of touched) {
      const key = keyOfTopic(name);
      if (key !== undefined) this.#keep(key);
      const id = name.startsWith(topic.session('')) ? name.slice(topic.session('').length) : '';
      if (this.#state.store.get(Kind.session, id)?.value === null) this.endedMs.set(id, this.#queue.nowMs);
    }
    const { status, body, contentType } = result.reply(outcome);
    return replyOf(status, body, contentType);
  }

  #keep(key: string): void {
    const row = this.#state.store.get(Kind.kv, key);
    const entry = row === undefined ? undefined : kvEntry(row);
    const text = entry === undefined ? null : new TextDecoder().decode(entry.value);
    const index = row?.stamp ?? this.#state.replica.highestIndex;
    this.#versions.set(key, [...(this.#versions.get(key) ?? []), { index, text }]);
    this.onChange(key);
  }

  #read(read: Read): { readonly index: number; readonly reply: SourceReply } {
    const { status, body, contentType, index } = wholeAnswer(read.evaluate(this.#state.store, new Set()));
    const shown = Math.max(1, Number(index));
    return { index: shown, reply: replyOf(status, body, contentType, shown) };
  }

  #wait(read: Read, index: number, wait: string, reply: (answer: SourceReply) => void): () => void {
    const parsed = parseGoDuration(wait === '' ? '300s' : wait);
    const { live } = this.#state;
    let isOver = false;
    const end = (): void => {
      if (isOver) return;
      isOver = true;
      this.#waiting.delete(end);
      waiter.cancel();
      reply(this.#read(read).reply);
    };
    this.#waiting.add(end);
    const waiter = waitAbove(live, read, index, end);
    this.#queue.after(parsed.ok ? parsed.value / 1e6 : 300_000, end);
    return () => {
      isOver = true;
      this.#waiting.delete(end);
      waiter.cancel();
    };
  }
}

function emptyCluster(serverId: string): StateFixture {
  const state = new StateFixture({}, firstIndex);
  // Its sessions never expire.
  Object.assign(state.context, { sessions: { renew: () => true } });
  const node = { Node: 'gateway', Address: '192.0.2.1', ID: serverId };
  const Service = { ID: 'consul', Service: 'consul', Port: 8300 };
  state.request(routeTable, 'PUT', '/v1/catalog/register', { ...node, Service });
  return state;
}

/** What the routes of a gateway answer otherwise than a Consul without ACLs. */
function ownAnswer(path: string, nodeId: string): SourceReply | undefined {
  if (path.startsWith('/v1/acl/')) return replyOf(401, 'ACL support disabled', 'text/plain');
  if (path.startsWith('/v1/status/leader')) return replyOf(200, '"192.0.2.1:8300"', 'application/json');
  if (path === '/v1/agent/members')
    return replyOf(200, '[{"Name":"gateway","Status":1,"Tags":{"role":"consul"}}]', 'application/json');
  // As a server that has just started.
  if (path === '/v1/agent/metrics')
    return replyOf(500, 'no metric intervals have been initialized yet', 'text/plain');
  if (!path.startsWith('/v1/agent/self')) return undefined;
  const Config = { Datacenter: 'dc1', NodeName: 'gateway', NodeID: nodeId, Version: '1.8.7', Server: true };
  const body = JSON.stringify({ Config, DebugConfig: { ACLsEnabled: false }, Member: {}, Meta: {} });
  return replyOf(200, body, 'application/json');
}

function replyOf(
  status: number,
  body: string | Uint8Array,
  contentType: string | undefined,
  index?: number,
): SourceReply {
  const headers: Record<string, string> = contentType === undefined ? {} : { 'content-type': contentType };
  if (index !== undefined) {
    headers['x-consul-index'] = String(index);
    headers['x-consul-knownleader'] = 'true';
    headers['x-consul-lastcontact'] = '0';
  }
  return { status, headers, body: typeof body === 'string' ? new TextEncoder().encode(body) : body };
}
