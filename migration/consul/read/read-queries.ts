import type { JsonObject } from '../../../compat/wire/go-json.ts';
import { decodeSourceQuery, nameOfQuery, type SourceQuery } from '../rules/prepared-query.ts';
import type { ReadMeta } from './consul-reader.ts';
import { bodyText, metaOf } from './consul-requests.ts';
import { decodeObjects, stringOf } from './decode.ts';
import { defaultBounds } from './http-consul-reader.ts';
import type { Consul } from '../consul.ts';

/** The prepared queries that Consul shows. */
export interface SourceQueries {
  readonly queries: readonly SourceQuery[];
  /** The queries that cannot be copied, by id: their names with the reason. */
  readonly left: ReadonlyMap<string, string>;
  readonly meta: ReadMeta;
}

export const queriesPath = '/v1/query?consistent';

export function sourceQueries(entries: readonly JsonObject[], meta: ReadMeta): SourceQueries {
  const left = new Map<string, string>();
  const queries = entries.flatMap((entry) => {
    const query = decodeSourceQuery(entry);
    if (query.ok) return [query.value];
    const [id, name] = [stringOf(entry, 'ID'), stringOf(entry, 'Name')];
    left.set(id.toLowerCase(), `${nameOfQuery({ id, name })}: ${query.error}`);
    return [];
  });
  return { queries, left, meta };
}

/** @throws ConnectionError when Consul does not show them */
export async function readSourceQueries(consul: Consul): Promise<SourceQueries> {
  const { requests } = consul;
  const answer = await requests.getWhole(queriesPath, defaultBounds.other);
  return sourceQueries(requests.decode(decodeObjects(bodyText(answer)), queriesPath), metaOf(answer));
}
