import type { ReplicationDeps } from '../deps.ts';
import type { Look, LookOptions, Part } from '../follow/part.ts';
import type { CatalogItem } from '../reader/replication-reader.ts';
import type { CatalogCopier } from './catalog-copier.ts';
import { nameOfItem, parentOf, type EntryName } from './catalog-entries.ts';

/** About what Consul sends for one instance. */
const instanceBytes = 600;

/**
 * Asks Consul whether the instances without checks still exist.
 *
 * When an instance is registered again under another service, the index of its old service stays. If it is then deregistered
 * before the list of its new service is read, no list differs from this replica. The scan of all checks finds that for an
 * instance with a check.
 */
export class InstanceScan implements Part {
  readonly role = 'scan';
  readonly table = 'instances';
  readonly waitIndex = 0;
  readonly probeBytes = 0;
  bytes = 0;
  readonly #deps: ReplicationDeps;
  readonly #copier: CatalogCopier;
  readonly #byService = new Map<string, readonly EntryName[]>();

  constructor(deps: ReplicationDeps, copier: CatalogCopier) {
    this.#deps = deps;
    this.#copier = copier;
  }

  /** To be called with each reading of a service's list. */
  note(service: string, items: readonly CatalogItem[]): void {
    const checked = new Set(items.filter(({ kind }) => kind === 'check').map(parentOf));
    const instances = items.filter(({ kind }) => kind === 'service').map(nameOfItem);
    const unchecked = instances.filter((name) => !checked.has(name));
    if (unchecked.length === 0) this.#byService.delete(service);
    else this.#byService.set(service, unchecked);
  }

  async look({ signal }: LookOptions): Promise<Look> {
    const { reader, limits } = this.#deps;
    const names = [...this.#byService.values()].flat();
    const deleted = await this.#copier.deleteGone(names, reader, signal);
    const bytes = (this.bytes = instanceBytes * names.length);
    const restMs = Math.max(limits.doubtMs, (1000 * bytes) / limits.scanBytesPerSecond);
    return { isChanged: deleted.size > 0, isCertain: true, bytes, restMs };
  }

  /** Every look asks about all instances. */
  forget(): void {}
}
