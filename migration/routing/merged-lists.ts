import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import type { KeptBody } from '../../compat/http/response/body-store.ts';
import { refusalOf, renewed } from '../../compat/acl/permissions.ts';
import { jsonType, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { PhaseTable } from '../../src/state/migration/rules.ts';
import type { PartContext } from '../ports/parts.ts';
import { unreachable } from '../../compat/proxy/replies.ts';
import type { SourceAnswer, SourceProxy } from '../consul/proxy/source-proxy.ts';
import { upstreamRequest, without, type UpstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { routingOfKey } from './key-routing.ts';
import { ListMerge } from './merge-list.ts';
import { noRoom } from './replies.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { freshnessHeaders, type Fresh } from '../../compat/wire/freshness.ts';
import { untilKeysChange } from './until-keys-change.ts';

/** An index that clients were shown of a list, with the indexes of the two sides at that time. */
interface ListIndex {
  readonly shown: number;
  readonly source: number;
  readonly here: number;
}

/** List indexes that are remembered. A query with a forgotten one is answered at once. The value is an estimate. */
const remembered = { maxSize: 10_000, sizeCalculation: () => 1 };

/**
 * Lists over keys of which Consul owns some, and the gateways the others. The two sides have no index in common,
 * so each list gets indexes of its own.
 */
export class MergedLists {
  readonly #context: PartContext;
  readonly #proxy: SourceProxy;
  /** By list. */
  readonly #latest = new LRUCache<string, ListIndex>(remembered);
  /** By list and shown index. */
  readonly #shown = new LRUCache<string, ListIndex>(remembered);

  constructor(context: PartContext, proxy: SourceProxy) {
    this.#context = context;
    this.#proxy = proxy;
  }

  /** Waits as a blocking query does. Resolves to the request with the permissions that its token has by then. */
  async afterWait(asked: RoutedRequest, signal: AbortSignal): Promise<RoutedRequest> {
    const known = this.#shown.get(`${nameOf(asked)} ${asked.options.index}`);
    if (known === undefined || refusalOf(asked.request.caller) !== undefined) return asked;
    await this.#untilChanged(asked, known, signal);
    return { ...asked, request: await renewed(asked.request) };
  }

  /** `fresh`: the freshness of this gateway's part. */
  async list(asked: RoutedRequest, fresh: Fresh, signal: AbortSignal): Promise<Reply> {
    const { request } = asked;
    // Consul's list is buffered before it is merged, because Consul cuts off a response that is read slowly.
    const source = await this.#proxy.passAndRead<KeptBody & { readonly refusal?: Reply }>(
      sourceRequest(request),
      signal,
      async (stream) => {
        const kept = await this.#context.gateway.keepBody(scheduler.paced<Buffer>(stream));
        return kept.ok ? kept.value : { body: Buffer.alloc(0), refusal: noRoom(kept.error) };
      },
    );
    if (source.kind !== 'answer') return unreachable(source.why);
    return (
      source.refusal ?? this.#merge(asked, fresh, source, signal).finally(() => source.stored?.release())
    );
  }

  async #merge(
    asked: RoutedRequest,
    fresh: Fresh,
    source: SourceAnswer & KeptBody,
    signal: AbortSignal,
  ): Promise<Reply> {
    const { request } = asked;
    const { view, keepBody } = this.#context.gateway;
    const { status, body, stored } = source;
    const sourceIndex = Number(source.header('x-consul-index') ?? 0);
    if (status !== 200 && !(status === 404 && sourceIndex > 0)) return asItCame(source);
    const merged = new ListMerge(request, this.#gatewayKeyTest());
    const there = status === 200 ? (stored?.chunks() ?? [body]) : [Buffer.from('[]')];
    const kept = await keepBody(merged.body(there, view, signal));
    if (!kept.ok) return noRoom(kept.error);
    if (!merged.isWhole) {
      kept.value.stored?.release();
      return signal.aborted ? unreachable('nobody waits for it') : asItCame(source);
    }
    const index = this.#newIndex(nameOf(asked), sourceIndex, merged.gatewayIndex);
    const hides = merged.gatewayHides || source.header('x-consul-results-filtered-by-acls') === 'true';
    const headers = {
      'X-Consul-Index': String(index),
      ...freshnessHeaders({
        knownLeader: fresh.knownLeader && source.header('x-consul-knownleader') !== 'false',
        lastContactMs: Math.max(fresh.lastContactMs, Number(source.header('x-consul-lastcontact')) || 0),
      }),
      ...(hides && request.caller.accessorId !== '' ? { 'X-Consul-Results-Filtered-By-ACLs': 'true' } : {}),
    };
    if (kept.value.stored === undefined && kept.value.body.length === 0) {
      return { kind: 'reply', status: 404, body: '', contentType: undefined, headers };
    }
    return { kind: 'reply', status: 200, ...kept.value, contentType: jsonType, headers };
  }

  /** Resolves when one of the sides has something newer, or the client's wait is over. */
  async #untilChanged(asked: RoutedRequest, known: ListIndex, signal: AbortSignal): Promise<void> {
    const { request } = asked;
    const done = new AbortController();
    const stop = (): void => done.abort();
    signal.addEventListener('abort', stop, { once: true });
    const prefix = request.rest;
    const { gateway, phases } = this.#context;
    const here = untilKeysChange(
      gateway,
      { prefix, counts: this.#gatewayKeyTest(), index: known.here },
      done.signal,
    );
    // Another side may own some of the keys after a step.
    const offPhases = phases.onChange(stop);
    const offLocks = asked.context.freshness.whileWaiting([{ kind: 'prefix', prefix }], asked.options, stop);
    // A failure is ignored, because the read that follows reports it.
    const source = this.#proxy.pass(sourceRequest(request, known.source), done.signal);
    try {
      await Promise.race([here, source]);
    } finally {
      offLocks?.();
      offPhases();
      signal.removeEventListener('abort', stop);
      done.abort();
    }
  }

  /** Tells for each key of a list whether the gateways own it. */
  #gatewayKeyTest(): (key: string) => boolean {
    // A step that is made while a list is merged must not show a key twice, or not at all.
    const table = new PhaseTable(this.#context.phases.rules);
    return (key) => routingOfKey(table, key).authority === 'here';
  }

  /** The index to show of a list: it grows whenever the index of one of the sides does. */
  #newIndex(name: string, source: number, here: number): number {
    const last = this.#latest.get(name);
    if (last?.source === source && last.here === here) return last.shown;
    const shown = Math.max((last?.shown ?? 0) + 1, here, source, 1);
    const index = { shown, source, here };
    this.#latest.set(name, index);
    this.#shown.set(`${name} ${shown}`, index);
    return shown;
  }
}

function nameOf(asked: RoutedRequest): string {
  const { query, rest: prefix } = asked.request;
  return `${query.has('keys') ? 'keys' : 'tree'} ${hash('sha256', prefix)}`;
}

function asItCame({ status, body, stored, header }: SourceAnswer & KeptBody): Reply {
  stored?.retain();
  return { kind: 'reply', status, body, ...(stored && { stored }), contentType: header('content-type') };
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
