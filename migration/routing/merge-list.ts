import {
  isJsonObject,
  parseJson,
  renderJson,
  renderJsonString,
  type JsonValue,
} from '../../compat/wire/go-json.ts';
import type { ApiRequest, Piece } from '../../compat/wire/http.ts';
import { renderKvEntry } from '../../compat/wire/kv-json.ts';
import { ArrayBody, arrayPart } from '../../compat/wire/list-body.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { keysBelow, rowsOf, scanKeys, scanRows } from '../../src/state/scan-rows.ts';
import type { KeyRow, ReadView, ScannedRow } from '../../src/state/store.ts';
import { decodedSlices } from '../consul/read/decode-in-slices.ts';
import { isGatewayKey } from '../consul/rules/gateway-keys.ts';

/** Merges Consul's list with this gateway's keys. Both are in the order of their keys, so only a slice of each is in memory. */
export class ListMerge {
  /** The highest index of the keys that this gateway serves. */
  gatewayIndex = 0;
  /** Whether some of those are left out, since the client may not see them. */
  gatewayHides = false;
  /** False: the body ended early, since Consul's is no list or the client is gone. */
  isWhole = false;
  readonly #request: ApiRequest;
  readonly #isAtGateway: (key: string) => boolean;
  readonly #list: ListBody;

  constructor(request: ApiRequest, isAtGateway: (key: string) => boolean) {
    this.#request = request;
    this.#isAtGateway = isAtGateway;
    this.#list = new ListBody(request);
  }

  /** Yields one slice per turn of the event loop, with this replica's keys as of the first slice. Empty: there are no keys. */
  async *body(
    source: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
    here: ReadView,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { rest: prefix, query } = this.#request;
    const list = this.#list;
    const rows = rowsOf<KeyRow | ScannedRow>(
      (query.has('keys') ? scanKeys : scanRows)(here, keysBelow(prefix)),
    );
    try {
      let next = rows.next();
      /** Adds this gateway's keys that come before a key of Consul, or all. True: a slice is full first. */
      const fillsSlice = (before?: string): boolean => {
        for (; next.done !== true && !list.isSliceFull; next = rows.next()) {
          if (before !== undefined && compareUtf8(next.value.key, before) >= 0) break;
          this.#addGatewayRow(next.value);
          list.passed += 1;
        }
        return list.isSliceFull;
      };
      for await (const slice of decodedSlices(source, decodeItems)) {
        if (!slice.ok || signal.aborted) return;
        for (const item of slice.value) {
          const key = this.#keyOfConsulItem(item);
          if (key === undefined) continue;
          while (fillsSlice(key)) yield* list.endSlice();
          if (query.has('keys')) list.addName(key);
          else list.add(renderJson(item));
          list.passed += 1;
        }
      }
      while (!signal.aborted && fillsSlice()) yield* list.endSlice();
    } finally {
      rows.return();
    }
    yield* list.end();
    this.isWhole = !signal.aborted;
  }

  /** The key of an item of Consul. Undefined: the list does not show the item. */
  #keyOfConsulItem(item: JsonValue): string | undefined {
    const key = isJsonObject(item) ? item['Key'] : item;
    return typeof key !== 'string' || isGatewayKey(key) || this.#isAtGateway(key) ? undefined : key;
  }

  #addGatewayRow(row: KeyRow | ScannedRow): void {
    if (!this.#isAtGateway(row.key)) return;
    this.gatewayIndex = Math.max(this.gatewayIndex, row.modifyIndex);
    if ('live' in row ? !row.live : row.value === null) return;
    if (!this.#request.caller.permissions.allows('key', row.key, 'read')) this.gatewayHides = true;
    else if ('live' in row) this.#list.addName(row.key);
    else this.#list.add(renderKvEntry(row));
  }
}

function decodeItems(text: string): Result<readonly JsonValue[], string> {
  const parsed = parseJson(text);
  return parsed.ok && Array.isArray(parsed.value) ? ok(parsed.value) : err('expected an array');
}

/** The body is sent in slices that cover at most this many keys or characters. */
const [sliceKeys, sliceLength] = [128, 64 * 1024];

/** The body of `?recurse` or `?keys`. */
class ListBody {
  readonly #prefix: string;
  readonly #separator: string;
  readonly #pretty: boolean;
  readonly #array: ArrayBody;
  /** The items of the present slice. */
  #items = '';
  /** Its keys, shown or not. */
  passed = 0;
  #lastName: string | undefined;

  constructor({ rest, query }: ApiRequest) {
    this.#prefix = rest;
    // Consul takes both spellings.
    this.#separator = query.get('separator') || query.get('seperator');
    this.#pretty = query.has('pretty');
    this.#array = new ArrayBody(this.#pretty, 'left out');
  }

  add(json: string): void {
    this.#items += this.#items === '' ? json : `,${json}`;
  }

  /** Names are cut after the separator, and shown once. */
  addName(key: string): void {
    const cut = this.#separator === '' ? -1 : key.indexOf(this.#separator, this.#prefix.length);
    const name = cut < 0 ? key : key.slice(0, cut + this.#separator.length);
    if (name !== this.#lastName) this.add(renderJsonString(name));
    this.#lastName = name;
  }

  get isSliceFull(): boolean {
    return this.passed >= sliceKeys || this.#items.length >= sliceLength;
  }

  /** The text of the present slice. Others are served after it. */
  async *endSlice(): AsyncGenerator<Uint8Array> {
    for (const { text } of this.#takeSlice()) yield text;
    await scheduler.pause();
  }

  end(): readonly Uint8Array[] {
    return [...this.#takeSlice(), ...this.#array.end()].map(({ text }) => text);
  }

  #takeSlice(): readonly Piece[] {
    const text = arrayPart(this.#items, this.#pretty);
    [this.#items, this.passed] = ['', 0];
    return this.#array.add({ text, isShared: false });
  }
}
