import { atOnce } from '../../../src/kernel/steps.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { preparedQueryValue } from '../../../src/state/catalog/prepared-queries.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { sourceQueries, type SourceQueries } from '../../consul/read/read-queries.ts';
import { digestQuery, goneQueryRecord, queryRecord } from '../../consul/rules/prepared-query.ts';
import { plural } from '../../../compat/text/format.ts';
import { absenceIndex, agreeOnCatalog, compareCatalog } from '../rules/catalog-decision.ts';
import type { Stored } from '../rules/stored.ts';
import type { ReplicationDeps } from '../deps.ts';
import type { CatalogList, CatalogResource } from '../reader/replication-reader.ts';
import type { CatalogEntry, ReadOptions } from '../../consul/read/consul-reader.ts';
import type { CatalogCopierOptions } from './catalog-copier.ts';
import type { ListSpec, StoredList } from './list-part.ts';

const someShown = 3;

/**
 * Compares Consul's prepared queries with this replica's. One list has all of them. Only nodes, services and checks are used to
 * detect a restore, never queries.
 */
export class PreparedQueryCopy implements ListSpec<CatalogEntry> {
  readonly name = 'the prepared queries';
  readonly role = 'list';
  readonly table = 'instances';
  readonly isOutsideTable = true;
  readonly #deps: ReplicationDeps;
  readonly #options: Omit<CatalogCopierOptions, 'breaker'>;
  #left: readonly string[] = [];
  #withheld = 0;
  #isFiltered = false;

  constructor(deps: ReplicationDeps, options: Omit<CatalogCopierOptions, 'breaker'>) {
    this.#options = options;
    this.#deps = deps;
  }

  /** Why queries may differ from those of Consul although it answers. Undefined: they do not. */
  get uncertainty(): string | undefined {
    const count = this.#left.length;
    if (count > 0) {
      const some = this.#left.slice(0, someShown).join('; ');
      const rest = count > someShown ? `; and ${count - someShown} more` : '';
      return `${plural(count, 'prepared query', 'prepared queries')} of Consul cannot be copied: ${some}${rest}`;
    }
    if (this.#isFiltered) {
      return "Consul hides prepared queries from the gateways' token: it needs query:read there";
    }
    if (this.#withheld === 0) return undefined;
    return (
      `Consul does not show ${plural(this.#withheld, 'prepared query', 'prepared queries')} any more, and may only ` +
      "hide them: the gateways' token needs query:read there, and acl:write for those without a name"
    );
  }

  read(options: ReadOptions): Promise<CatalogList<CatalogEntry>> {
    return this.#deps.reader.preparedQueries(options);
  }

  async store(list: CatalogList<CatalogEntry>, _: boolean, signal: AbortSignal): Promise<StoredList> {
    const { timeline, term, store } = this.#options;
    const stored = storedQueries(this.#deps.gateway.view);
    const first = queriesOf(list);
    const difference = atOnce(compareCatalog(timeline, term, stored, first.queries));
    const absent = difference.absent.filter((key) => !first.left.has(key));
    const deletes = absent.length === 0 ? [] : await this.#gone(timeline, term, stored, absent, signal);
    const gone = new Set(deletes.map(({ key }) => key));
    this.#withheld = absent.filter((key) => !gone.has(key)).length;
    this.#left = [...first.left.values()];
    this.#isFiltered = first.meta.filtered;
    const upserts = new Set(difference.upserts);
    // Deletions go first: another query may have taken the name.
    await store([...deletes, ...first.queries.filter(({ key }) => upserts.has(key)).map(queryRecord)]);
    return {
      items: first.queries.length + first.left.size,
      uncopied: [],
      isCertain: this.uncertainty === undefined,
    };
  }

  /** Deletes the queries that a second reading also lacks, provided that the token may read them. */
  async #gone(
    timeline: number,
    term: number,
    stored: readonly Stored[],
    absent: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly MirrorRecord[]> {
    // Permissions are checked before and after the second reading, to show that the token had them during that reading.
    const before = await this.#hidden(absent, signal);
    const second = queriesOf(await this.read({ signal }));
    const after = await this.#hidden(absent, signal);
    const verdict = atOnce(
      agreeOnCatalog(
        timeline,
        term,
        stored,
        { upserts: [], unchanged: [], kept: [], absent, suspects: [] },
        {
          items: second.queries,
          index: absenceIndex(second.meta),
          hidden: new Set([...before, ...after, ...second.left.keys()]),
        },
      ),
    );
    if (verdict.kind === 'fork') return [];
    return verdict.tombstones.map(({ key, stamp }) => goneQueryRecord(key, stamp));
  }

  async #hidden(keys: readonly string[], signal: AbortSignal): Promise<readonly string[]> {
    const { gateway, reader, source } = this.#deps;
    if (!source().aclsEnabled) return [];
    const needed = keys.map((key): CatalogResource => {
      const row = gateway.view.get(Kind.preparedQuery, key);
      const name = row?.value ? preparedQueryValue(row).name : '';
      return name === '' ? { resource: 'acl', name: '', access: 'write' } : { resource: 'query', name };
    });
    const allowed = await reader.mayRead(needed, { signal });
    return keys.filter((_, i) => allowed[i] !== true);
  }
}

function queriesOf({ items, meta }: CatalogList<CatalogEntry>): SourceQueries {
  return sourceQueries(
    items.map(({ raw }) => raw),
    meta,
  );
}

function storedQueries(view: ReadView): readonly Stored[] {
  return [...view.range(Kind.preparedQuery, '', undefined)].map((row) => ({
    key: row.key,
    term: row.term,
    timeline: row.timeline,
    stamp: row.stamp,
    storedAt: 0,
    deleted: row.value === null,
    digest: row.value === null ? '' : digestQuery(preparedQueryValue(row)),
  }));
}
