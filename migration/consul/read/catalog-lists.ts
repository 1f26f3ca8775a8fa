import { isJsonObject, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import type { CatalogListName, ListedEntry } from './consul-reader.ts';
import { stringOf } from './decode.ts';

export function pathOfList(list: CatalogListName): string {
  if (list.kind === 'service') return `/v1/health/service/${encodeURIComponent(list.name)}`;
  return list.kind === 'node' ? '/v1/catalog/nodes' : '/v1/health/state/any';
}

/** The entry in one element of a list. A service's list also repeats nodes and checks, which have lists of their own. */
export function listedEntry({ kind }: CatalogListName, element: JsonObject): ListedEntry {
  if (kind !== 'service')
    return { node: stringOf(element, 'Node'), id: stringOf(element, 'CheckID'), raw: element };
  const raw = objectOf(element['Service']);
  return { node: stringOf(objectOf(element['Node']), 'Node'), id: stringOf(raw, 'ID'), raw };
}

function objectOf(value: JsonValue | undefined): JsonObject {
  return isJsonObject(value) ? value : {};
}
