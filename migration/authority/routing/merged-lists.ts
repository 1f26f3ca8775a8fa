import { refusalOf, renewed } from '../../../compat/routes/rights.ts';
import { isGatewayKey } from '../../source/rules/gateway-keys.ts';
import { indentJson } from '../../../compat/wire/go-indent.ts';
import { isJsonObject, parseJson, renderJson, renderJsonString } from '../../../compat/wire/go-json.ts';
import { jsonType, type ApiRequest, type Reply } from '../../../compat/wire/http.ts';
import { renderKvEntry } from '../../../compat/wire/kv-json.ts';
import { compareUtf8, prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { keyOfTopic } from '../../../src/state/topics.ts';
import type { PartContext } from '../../ports/parts.ts';
import { unreachable } from '../../source/proxy/replies.ts';
import type { SourceProxy } from '../../source/proxy/source-proxy.ts';
import { upstreamRequest, without, type UpstreamRequest } from '../../source/proxy/upstream-request.ts';
import { routingBelow, routingOfKey } from './key-routing.ts';

/** An entry of a list: its key, and the JSON of its entry or its name. */
interface Entry {
  readonly key: string;
  readonly json: string;
}

/** The entries of a list that one side answers for, and that side's index. */
interface SideList {
  readonly entries: readonly Entry[];
  readonly index: number;
  /** Whether entries are left out that the client may not see. */
  readonly hides: boolean;
}

/** An index that clients were shown of a list, with the indexes of the two sides at that time. */
interface ListIndex {
  readonly shown: number;
  readonly source: number;
  readonly here: number;
}

/** List indexes that are remembered. A query with a forgotten one is answered at once. Guess. */
const rememberedMax = 10_000;

/** Whether a read of `/v1/kv/` is of a list. */
export function isListing({ query }: ApiRequest): boolean {
  return query.raw !== '' && (query.has('recurse') || query.has('keys'));
}

/**
 * Lists over keys of which the source answers for some, and this gateway for others. The two sides have no index in common,
 * so each list gets indexes of its own.
 */
export class MergedLists {
  readonly #context: PartContext;
  readonly #proxy: SourceProxy;
  /** By list. */
  readonly #latest = new Map<string, ListIndex>();
  /** By list and shown index. */
  readonly #shown = new Map<string, ListIndex>();

  constructor(context: PartContext, proxy: SourceProxy) {
    this.#context = context;
    this.#proxy = proxy;
  }

  async list(asked: ApiRequest, signal: AbortSignal): Promise<Reply> {
    const refusal = refusalOf(asked.caller);
    if (refusal !== undefined) return refusal;
    const { query, rest: prefix } = asked;
    const name = `${query.has('keys') ? 'keys' : 'tree'} ${query.has('consistent')} ${prefix}`;
    const known = this.#shown.get(`${name} ${query.get('index')}`);
    if (known !== undefined) await this.#untilChanged(asked, known, signal);
    const request = known === undefined ? asked : await renewed(asked);
    const lost = refusalOf(request.caller);
    if (lost !== undefined) return lost;
    const source = await this.#fromSource(request, signal);
    if ('kind' in source) return source;
    const here = this.#fromHere(request);
    const index = this.#newIndex(name, source.index, here.index);
    const merged = [...source.entries, ...here.entries].toSorted((a, b) => compareUtf8(a.key, b.key));
    const items = query.has('keys') ? namesOf(merged, prefix, request) : merged.map(({ json }) => json);
    const headers = {
      'X-Consul-Index': String(index),
      'X-Consul-Knownleader': 'true',
      'X-Consul-Lastcontact': '0',
      ...((source.hides || here.hides) && request.caller.accessorId !== ''
        ? { 'X-Consul-Results-Filtered-By-ACLs': 'true' }
        : {}),
    };
    if (items.length === 0) {
      return { kind: 'reply', status: 404, body: '', contentType: undefined, headers };
    }
    const body = `[${items.join(',')}]`;
    const shown = query.has('pretty') ? indentJson(body) : body;
    return { kind: 'reply', status: 200, body: shown, contentType: jsonType, headers };
  }

  /** Resolves when one of the sides has something newer, or the client's wait is over. */
  async #untilChanged(request: ApiRequest, known: ListIndex, signal: AbortSignal): Promise<void> {
    const done = new AbortController();
    const stop = (): void => done.abort();
    signal.addEventListener('abort', stop, { once: true });
    const prefix = request.rest;
    let unsubscribe = (): void => undefined;
    const here = new Promise<void>((resolve) => {
      const look = (): void => {
        if (this.#fromHere(request).index > known.here) resolve();
      };
      const offCommit = this.#context.gateway.onCommit((touched) => {
        for (const each of touched) if (keyOfTopic(each)?.startsWith(prefix) === true) return look();
      });
      // Another side may answer for some of the keys.
      const offPhases = this.#context.phases.onChange(() => resolve());
      unsubscribe = () => {
        offCommit();
        offPhases();
      };
      look();
    });
    // The read that follows meets trouble with the source again.
    const source = this.#proxy.pass(sourceRequest(request, known.source), done.signal);
    try {
      await Promise.race([here, source]);
    } finally {
      unsubscribe();
      signal.removeEventListener('abort', stop);
      done.abort();
    }
  }

  async #fromSource(request: ApiRequest, signal: AbortSignal): Promise<SideList | Reply> {
    const answer = await this.#proxy.passWhole(sourceRequest(request), signal);
    if (answer.kind !== 'answer') return unreachable(answer.why);
    const body = answer.body.toString();
    const index = Number(answer.header('x-consul-index') ?? 0);
    const hides = answer.header('x-consul-results-filtered-by-acls') === 'true';
    if (answer.status === 404 && index > 0) return { entries: [], index, hides };
    const parsed = answer.status === 200 ? parseJson(body) : undefined;
    if (parsed?.ok !== true || !Array.isArray(parsed.value)) {
      return { kind: 'reply', status: answer.status, body, contentType: answer.header('content-type') };
    }
    const entries: Entry[] = [];
    const isHere = this.#keysHere(request);
    for (const item of parsed.value) {
      const key = typeof item === 'string' ? item : isJsonObject(item) ? item['Key'] : undefined;
      if (typeof key !== 'string' || isGatewayKey(key) || isHere(key)) continue;
      entries.push({ key, json: renderJson(item) });
    }
    return { entries, index, hides };
  }

  #fromHere(request: ApiRequest): SideList {
    const { view } = this.#context.gateway;
    const { rest: prefix, query } = request;
    const entries: Entry[] = [];
    let index = 0;
    const asKeys = query.has('keys');
    let hides = false;
    const isHere = this.#keysHere(request);
    for (const row of view.rangeKeys(Kind.kv, prefix, prefixEnd(prefix))) {
      if (!isHere(row.key)) continue;
      if (row.modifyIndex > index) index = row.modifyIndex;
      if (!row.live) continue;
      if (!request.caller.rights.allows('key', row.key, 'read')) {
        hides = true;
        continue;
      }
      const held = asKeys ? undefined : view.get(Kind.kv, row.key);
      const json = asKeys ? renderJsonString(row.key) : held?.value ? renderKvEntry(held) : undefined;
      if (json !== undefined) entries.push({ key: row.key, json });
    }
    return { entries, index, hides };
  }

  /**
   * Tells of each key of a list whether this gateway answers for it. Keys in local-reads are the source's in a consistent list,
   * and in one that is merged only because the source may have something newer of them.
   */
  #keysHere({ query, rest: prefix }: ApiRequest): (key: string) => boolean {
    const { phases } = this.#context;
    const side =
      query.has('consistent') || routingBelow(phases, prefix).reader === 'here' ? 'authority' : 'reader';
    return (key) => routingOfKey(phases, key)[side] === 'here';
  }

  /** The index to show of a list: it grows whenever the index of one of the sides does. */
  #newIndex(name: string, source: number, here: number): number {
    const last = this.#latest.get(name);
    if (last?.source === source && last.here === here) return last.shown;
    const shown = Math.max((last?.shown ?? 0) + 1, here, source, 1);
    const index = { shown, source, here };
    remember(this.#latest, name, index);
    remember(this.#shown, `${name} ${shown}`, index);
    return shown;
  }
}

function remember(map: Map<string, ListIndex>, name: string, index: ListIndex): void {
  map.delete(name);
  map.set(name, index);
  const [oldest] = map.keys();
  if (map.size > rememberedMax && oldest !== undefined) map.delete(oldest);
}

/** Asks for the list with whole keys: names are cut here, where both sides are known. `index`: waits for a newer one. */
function sourceRequest(request: ApiRequest, index?: number): UpstreamRequest {
  let raw = request.query.raw;
  for (const name of ['index', 'separator', 'seperator', 'pretty']) raw = without(raw, name);
  raw = index === undefined ? without(raw, 'wait') : `${raw}&index=${index}`;
  const upstream = upstreamRequest(request, Infinity);
  const path = `${upstream.path.split('?', 1)[0]}?${raw}`;
  return { ...upstream, path, ...(index === undefined ? { blocksMs: undefined } : {}) };
}

/** JSON texts of the names below a prefix, as `?keys` shows them: cut after the separator, each once. */
function namesOf(entries: readonly Entry[], prefix: string, { query }: ApiRequest): readonly string[] {
  // Consul takes both spellings.
  const separator = query.get('separator') || query.get('seperator');
  const names = new Set<string>();
  for (const { key } of entries) {
    const cut = separator === '' ? -1 : key.indexOf(separator, prefix.length);
    names.add(cut < 0 ? key : key.slice(0, cut + separator.length));
  }
  return [...names].map(renderJsonString);
}
