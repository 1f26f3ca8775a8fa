import {
  isJsonObject,
  parseJson,
  renderJson,
  renderJsonString,
  type JsonValue,
} from '../../../compat/wire/go-json.ts';
import type { ApiRequest, Piece } from '../../../compat/wire/http.ts';
import { renderKvEntry } from '../../../compat/wire/kv-json.ts';
import { ArrayBody, arrayPart } from '../../../compat/wire/list-body.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { compareUtf8, prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { rowsOf } from '../../../src/state/scan-rows.ts';
import type { KeyRow, ReadView, ScannedRow } from '../../../src/state/store.ts';
import { concatInSlices, entriesAtOnce, nextTurn } from '../../ports/slices.ts';
import { betweenEntries, betweenNames, decodedSlices } from '../../source/read/decode-in-slices.ts';
import { isGatewayKey } from '../../source/rules/gateway-keys.ts';

export interface MergedList {
  /** Empty: there are no keys. */
  readonly body: Uint8Array;
  /** The highest index of the keys that this gateway answers for. */
  readonly indexHere: number;
  /** Whether some of those are left out, since the client may not see them. */
  readonly hidesHere: boolean;
}

/**
 * Merges the source's list with the keys here as they are now, a slice in each turn of the event loop. Both are in the order of
 * their keys. Undefined: the source's body is no list.
 */
export async function mergeList(
  request: ApiRequest,
  { source, here }: { readonly source: Buffer; readonly here: ReadView },
  isHere: (key: string) => boolean,
): Promise<MergedList | undefined> {
  const { rest: prefix, query, caller } = request;
  const asKeys = query.has('keys');
  const scan = here[asKeys ? 'scanKeys' : 'scan'](Kind.kv, prefix, prefixEnd(prefix));
  const list = new ListBody(request);
  const found = { indexHere: 0, hidesHere: false };
  const addHere = (row: KeyRow | ScannedRow): void => {
    found.indexHere = Math.max(found.indexHere, row.modifyIndex);
    if ('live' in row ? !row.live : row.value === null) return;
    if (!caller.rights.allows('key', row.key, 'read')) found.hidesHere = true;
    else if ('live' in row) list.addName(row.key);
    else list.add(renderKvEntry(row));
  };
  try {
    const rows = rowsOf<KeyRow | ScannedRow>(scan);
    let next = rows.next();
    const addHereBefore = async (key: string | undefined): Promise<void> => {
      for (; next.done !== true; next = rows.next()) {
        if (key !== undefined && compareUtf8(next.value.key, key) >= 0) return;
        if (isHere(next.value.key)) addHere(next.value);
        if (list.endsSlice()) await nextTurn();
      }
    };
    for await (const slice of decodedSlices(source, asKeys ? betweenNames : betweenEntries, decodeItems)) {
      if (!slice.ok) return undefined;
      for (const item of slice.value) {
        const key = isJsonObject(item) ? item['Key'] : item;
        if (typeof key !== 'string' || isGatewayKey(key) || isHere(key)) continue;
        await addHereBefore(key);
        if (asKeys) list.addName(key);
        else list.add(renderJson(item));
        if (list.endsSlice()) await nextTurn();
      }
    }
    await addHereBefore(undefined);
  } finally {
    scan.close();
  }
  return { ...found, body: await list.end() };
}

function decodeItems(text: string): Result<readonly JsonValue[], string> {
  const parsed = parseJson(text);
  return parsed.ok && Array.isArray(parsed.value) ? ok(parsed.value) : err('expected an array');
}

/** A slice ends once its items have so many characters. */
const sliceLength = 64 * 1024;

/** The body of `?recurse` or `?keys`. */
class ListBody {
  readonly #prefix: string;
  readonly #separator: string;
  readonly #pretty: boolean;
  readonly #array: ArrayBody;
  readonly #pieces: Piece[] = [];
  /** The items of the present slice. */
  #items = '';
  #passed = 0;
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

  /** Call it after each key, shown or not. Answers whether others are to be served now. */
  endsSlice(): boolean {
    if (++this.#passed < entriesAtOnce && this.#items.length < sliceLength) return false;
    this.#endSlice();
    return true;
  }

  end(): Promise<Buffer> {
    this.#endSlice();
    return concatInSlices([...this.#pieces, ...this.#array.end()].map(({ text }) => text));
  }

  #endSlice(): void {
    this.#pieces.push(...this.#array.add({ text: arrayPart(this.#items, this.#pretty), isShared: false }));
    [this.#items, this.#passed] = ['', 0];
  }
}
