import { hash } from 'node:crypto';
import type { KeptBody } from '../../compat/http/response/body-store.ts';
import { refusalOf, renewed } from '../../compat/acl/rights.ts';
import { jsonType, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { Kind } from '../../src/state/kinds.ts';
import { PhaseTable } from '../../src/state/migration/rules.ts';
import { keysBelow, scanKeys } from '../../src/state/scan-rows.ts';
import { keyOfTopic } from '../../src/state/topics.ts';
import type { PartContext } from '../ports/parts.ts';
import { unreachable } from '../../compat/proxy/replies.ts';
import type { SourceAnswer, SourceProxy } from '../consul/proxy/source-proxy.ts';
import { upstreamRequest, without, type UpstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { routingBelow, routingOfKey } from './key-routing.ts';
import { ListMerge } from './merge-list.ts';
import { noRoom } from './replies.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { freshnessHeaders, type Fresh } from '../../compat/wire/freshness.ts';
import { isConsistent } from './routed-request.ts';

/** An index that clients were shown of a list, with the indexes of the two sides at that time. */
interface ListIndex {
  readonly shown: number;
  readonly source: number;
  readonly here: number;
}

/** List indexes that are remembered. A query with a forgotten one is answered at once. Guess. */
const rememberedMax = 10_000;

/**
 * Lists over keys of which Consul answers for some, and this gateway for others. The two sides have no index in common,
 * so each list gets indexes of its own.
 */
export class MergedLists {
  readonly #context: PartContext;
  readonly #proxy: SourceProxy;
  readonly #isCopyInDoubt: (asked: RoutedRequest) => boolean;
  /** By list. */
  readonly #latest = new Map<string, ListIndex>();
  /** By list and shown index. */
  readonly #shown = new Map<string, ListIndex>();

  constructor(context: PartContext, proxy: SourceProxy, isCopyInDoubt: (asked: RoutedRequest) => boolean) {
    this.#context = context;
    this.#proxy = proxy;
    this.#isCopyInDoubt = isCopyInDoubt;
  }

  /** Waits as a blocking query does. Resolves to the request with the permissions that its token has by then. */
  async afterWait(asked: RoutedRequest, signal: AbortSignal): Promise<RoutedRequest> {
    const known = this.#shown.get(`${nameOf(asked)} ${asked.options.index}`);
    if (known === undefined || refusalOf(asked.request.caller) !== undefined) return asked;
    await this.#untilChanged(asked, known, signal);
    return { ...asked, request: await renewed(asked.request) };
  }

  /** `fresh`: of this gateway's part. Undefined: Consul serves all keys that it owns. */
  async list(asked: RoutedRequest, fresh: Fresh | undefined, signal: AbortSignal): Promise<Reply> {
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
    fresh: Fresh | undefined,
    source: SourceAnswer & KeptBody,
    signal: AbortSignal,
  ): Promise<Reply> {
    const { request } = asked;
    const { view, keepBody } = this.#context.gateway;
    const { status, body, stored } = source;
    const sourceIndex = Number(source.header('x-consul-index') ?? 0);
    if (status !== 200 && !(status === 404 && sourceIndex > 0)) return asItCame(source);
    const merged = new ListMerge(request, this.#keysHere(asked, fresh === undefined));
    const there = status === 200 ? (stored?.chunks() ?? [body]) : [Buffer.from('[]')];
    const kept = await keepBody(merged.body(there, view, signal));
    if (!kept.ok) return noRoom(kept.error);
    if (!merged.isWhole) {
      kept.value.stored?.release();
      return signal.aborted ? unreachable('nobody waits for it') : asItCame(source);
    }
    const index = this.#newIndex(nameOf(asked), sourceIndex, merged.indexHere);
    const hides = merged.hidesHere || source.header('x-consul-results-filtered-by-acls') === 'true';
    const headers = {
      'X-Consul-Index': String(index),
      ...freshnessHeaders({
        knownLeader: fresh?.knownLeader !== false && source.header('x-consul-knownleader') !== 'false',
        lastContactMs: Math.max(
          fresh?.lastContactMs ?? 0,
          Number(source.header('x-consul-lastcontact')) || 0,
        ),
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
    let unsubscribe = (): void => undefined;
    const { gateway } = this.#context;
    const isHere = this.#keysHere(asked);
    const here = new Promise<void>((resolve, reject) => {
      const look = async (): Promise<void> => {
        for await (const page of scheduler.paced(scanKeys(gateway.view, keysBelow(prefix)))) {
          if (done.signal.aborted) return;
          if (page.some(({ key, modifyIndex }) => modifyIndex > known.here && isHere(key))) return resolve();
        }
      };
      const offCommit = gateway.onCommit((touched) => {
        for (const each of touched) {
          const key = keyOfTopic(each);
          if (key === undefined || !key.startsWith(prefix) || !isHere(key)) continue;
          if ((gateway.view.get(Kind.kv, key)?.modifyIndex ?? 0) > known.here) return resolve();
        }
      });
      // Another side may answer for some of the keys.
      const offPhases = this.#context.phases.onChange(() => resolve());
      const offLocks = asked.context.freshness.whileWaiting(
        [{ kind: 'prefix', prefix }],
        asked.options,
        resolve,
      );
      unsubscribe = () => {
        offLocks?.();
        offCommit();
        offPhases();
      };
      look().catch(reject);
    });
    // A failure is ignored, because the read that follows reports it.
    const source = this.#proxy.pass(sourceRequest(request, known.source), done.signal);
    try {
      await Promise.race([here, source]);
    } finally {
      unsubscribe();
      signal.removeEventListener('abort', stop);
      done.abort();
    }
  }

  /**
   * Tells for each key of a list whether this gateway serves it. Keys in `local-reads` come from Consul in a consistent list, and
   * if Consul may have a newer state of them. That is the only reason to merge a list whose keys are all read here.
   */
  #keysHere(asked: RoutedRequest, isUnchecked = false): (key: string) => boolean {
    const { phases } = this.#context;
    const isInDoubt =
      routingBelow(phases, asked.request.rest).reader === 'here' || this.#isCopyInDoubt(asked);
    const side = isConsistent(asked) || isInDoubt || isUnchecked ? 'authority' : 'reader';
    // A step that is made while a list is merged must not show a key twice, or not at all.
    const table = new PhaseTable(phases.rules);
    return (key) => routingOfKey(table, key)[side] === 'here';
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

function nameOf(asked: RoutedRequest): string {
  const { query, rest: prefix } = asked.request;
  return `${query.has('keys') ? 'keys' : 'tree'} ${isConsistent(asked)} ${hash('sha256', prefix)}`;
}

function asItCame({ status, body, stored, header }: SourceAnswer & KeptBody): Reply {
  stored?.hold();
  return { kind: 'reply', status, body, ...(stored && { stored }), contentType: header('content-type') };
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
