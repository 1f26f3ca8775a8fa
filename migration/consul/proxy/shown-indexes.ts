import { Router } from '../../../compat/http/router.ts';
import { queryParts } from '../../../compat/proxy/upstream-request.ts';
import type { Route } from '../../../compat/routes/route.ts';
import { routeTable } from '../../../compat/routes/table.ts';

const router = new Router(routeTable);

/** What Consul's index is at a path, which has no query: see `Route.raftIndex`. */
export function raftIndexOf(path: string): Route['raftIndex'] {
  return router.match(path)?.route.raftIndex;
}

/** The highest Raft indexes that Consul has shown. They are kept in memory only. */
export class ShownIndexes {
  readonly #datacenter: string;
  #ofOwnDatacenter = 0;
  #ofAnyDatacenter = 0;

  constructor(datacenter: string) {
    this.#datacenter = datacenter;
  }

  /** The Raft log of the datacenter that is migrated has reached at least this index. */
  get highWater(): number {
    return this.#ofOwnDatacenter;
  }

  /** A client's index above this one does not come from Consul. Infinity: any number may be an index at this path. */
  highestAt(path: string): number {
    return raftIndexOf(path) === undefined ? Infinity : this.#ofAnyDatacenter;
  }

  /** Notes an index of the datacenter that is migrated, such as the ModifyIndex of a key. */
  sawOwn(index: number): void {
    if (!Number.isSafeInteger(index)) return;
    this.#ofOwnDatacenter = Math.max(this.#ofOwnDatacenter, index);
    this.#ofAnyDatacenter = Math.max(this.#ofAnyDatacenter, index);
  }

  /** Notes the X-Consul-Index of the response to a request. `target` is the request's path with its query. */
  sawHeader(target: string, header: unknown): void {
    const index = typeof header === 'string' ? Number(header) : Number.NaN;
    if (!Number.isSafeInteger(index) || index <= this.#ofOwnDatacenter) return;
    const [path = '', ...query] = target.split('?');
    const kind = raftIndexOf(path);
    if (kind === undefined) return;
    const asksAnother = queryParts(query.join('?')).some(
      ({ name, value }) => name === 'dc' && value !== '' && value !== this.#datacenter,
    );
    if (kind === 'asked-datacenter' && !asksAnother) this.sawOwn(index);
    else this.#ofAnyDatacenter = Math.max(this.#ofAnyDatacenter, index);
  }
}
