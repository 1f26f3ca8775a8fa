import { renderDefinition } from '../../../compat/prepared-query/definition.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getPreparedQuery, preparedQueryValue } from '../../../src/state/catalog/prepared-queries.ts';
import type { Row } from '../../../src/state/store.ts';
import type { PreparedQueryValue } from '../../../src/state/values.ts';
import type { SourceAnswer, NoAnswer } from '../../consul/proxy/source-proxy.ts';
import { readSourceQueries, type SourceQueries } from '../../consul/read/read-queries.ts';
import { digestQuery, idOfCreated, nameOfQuery } from '../../consul/rules/prepared-query.ts';
import type { SourceEntries } from './source-entries.ts';
import { takeOverQueries } from './take-over-queries.ts';
import type { ConsulContext } from '../../ports/parts.ts';

/** Replicates to Consul the prepared queries that were created, changed or deleted at the gateways after the catalog's cutover. */
export class QueryReverseReplication {
  readonly #context: ConsulContext;
  readonly #entries: Pick<SourceEntries, 'tell'>;
  /** The index of the table when Consul had all of it. */
  #told = -1;
  /** Consul chooses the ids of queries itself. This maps the gateways' id to Consul's, where they differ. */
  readonly #idsAtConsul = new Map<string, string>();

  constructor(context: ConsulContext, entries: Pick<SourceEntries, 'tell'>) {
    this.#context = context;
    this.#entries = entries;
  }

  /** Lets the next round compare everything again. */
  verify(): void {
    this.#told = -1;
  }

  /** `isOwnedByGateways`: whether a row was written at the gateways. */
  async round(isOwnedByGateways: (row: Row) => boolean): Promise<void> {
    const { view } = this.#context.gateway;
    await takeOverQueries(this.#context.gateway, this.#context.consul);
    const index = view.tableIndex(Kind.preparedQuery);
    if (index === this.#told) return;
    const own = [...view.range(Kind.preparedQuery, '', undefined)].filter(isOwnedByGateways);
    if (own.length > 0) {
      const there = await readSourceQueries(this.#context.consul);
      // Deletions go first: another query may have taken the name.
      const ordered = own.toSorted((a, b) => Number(a.value !== null) - Number(b.value !== null));
      let isAllTold = true;
      for (const row of ordered) isAllTold = (await this.#tell(row, there)) && isAllTold;
      if (!isAllTold) return;
    }
    this.#told = index;
  }

  /** Returns whether Consul has the query as it is at the gateways. */
  async #tell(row: Row, there: SourceQueries): Promise<boolean> {
    const query = row.value === null ? undefined : preparedQueryValue(row);
    const id = this.#idAtConsul(row.key, query, there);
    if (query === undefined) {
      const order = { method: 'DELETE', path: `/v1/query/${id}` } as const;
      return id === undefined || this.#order(row.key, `prepared query ${row.key}`, order);
    }
    if (id !== undefined && id !== row.key) this.#idsAtConsul.set(row.key, id);
    const wanted = { ...query, id: id ?? '' };
    const stored = there.queries.find(({ key }) => key === id);
    if (stored !== undefined && stored.digest === digestQuery(wanted)) return true;
    const body = renderDefinition(wanted, { createIndex: 0, modifyIndex: 0 });
    const what = `prepared query ${nameOfQuery(query)}`;
    if (id !== undefined) return this.#order(row.key, what, { method: 'PUT', path: `/v1/query/${id}`, body });
    return this.#order(row.key, what, { method: 'POST', path: '/v1/query', body }, (answer) => {
      const made = answer.kind === 'answer' && answer.status === 200 ? idOfCreated(answer.body) : undefined;
      if (made !== undefined) this.#idsAtConsul.set(row.key, made);
    });
  }

  /** The id that Consul has for a query; undefined: it does not have it. */
  #idAtConsul(
    key: string,
    query: PreparedQueryValue | undefined,
    { queries, left }: SourceQueries,
  ): string | undefined {
    const isThere = (id: string): boolean => left.has(id) || queries.some((each) => each.key === id);
    const known = [key, this.#idsAtConsul.get(key)].find((id) => id !== undefined && isThere(id));
    if (known !== undefined || query === undefined || query.name === '') return known;
    // An earlier copier may have created the query at Consul.
    const name = query.name.toLowerCase();
    const named = queries.find(({ value }) => value.name.toLowerCase() === name)?.key;
    const { view } = this.#context.gateway;
    return named === undefined || getPreparedQuery(view, named) !== undefined ? undefined : named;
  }

  #order(
    key: string,
    what: string,
    order: { readonly method: 'POST' | 'PUT' | 'DELETE'; readonly path: string; readonly body?: string },
    onAnswer: (answer: SourceAnswer | NoAnswer) => void = () => undefined,
  ): Promise<boolean> {
    const { method, body = '' } = order;
    const entry = { name: `query ${key}`, what, text: body, isRemoval: method === 'DELETE' };
    return this.#entries.tell(entry, async () => {
      const answer = await this.#context.consul.ask(order);
      onAnswer(answer);
      return answer;
    });
  }
}
