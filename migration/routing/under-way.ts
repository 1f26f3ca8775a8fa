import type { MigrationKind, PhaseRule } from '../../src/state/migration/phases.ts';
import {
  isOfCatalog,
  unknownTarget,
  mayChangeBelow,
  type WriteTarget,
} from '../consul/rules/write-target.ts';

interface Request {
  readonly rules: readonly PhaseRule[];
  readonly targets: readonly WriteTarget[];
}

/** The writes under a rule that have ended since the copier last asked. */
interface WriteRecord {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly targets: Set<WriteTarget>;
  bytes: number;
}

/** The copier asks twice a second. A record that grows beyond this is dropped, which also ends that of an abandoned cutover. */
const recordBytesMax = 512 * 1024;
const recordsMax = 16;

function isUnder(target: WriteTarget, of: MigrationKind, prefix: string): boolean {
  return of === 'catalog' ? isOfCatalog(target) : mayChangeBelow(target, prefix);
}

/** Requests that clients wait for: the rules by which they were routed, and what they write. */
export class RequestsUnderWay {
  readonly #requests = new Set<Request>();
  readonly #records = new Map<string, WriteRecord>();

  /** Returns a function to call once the request has its response. */
  begin(rules: readonly PhaseRule[], targets: readonly WriteTarget[] = []): () => void {
    const request = { rules, targets };
    this.#requests.add(request);
    return () => {
      if (this.#requests.delete(request)) this.#record(targets);
    };
  }

  /**
   * What clients have written under a rule since the last call with this id, whatever the outcome. Writes that are under way follow
   * when they end. Null: the record has a gap (rule K1 of ../replication/cutover/comparison.ts).
   */
  takeRecord(id: string, of: MigrationKind, prefix: string, isFirst: boolean): WriteTarget[] | null {
    const record = this.#records.get(id);
    if (record === undefined && !isFirst) return null;
    this.#records.delete(id);
    this.#records.set(id, { of, prefix, targets: new Set(), bytes: 0 });
    for (const oldest of [...this.#records.keys()].slice(0, -recordsMax)) this.#records.delete(oldest);
    return [...(record?.targets ?? [])];
  }

  /** To be called after a write of which this gateway does not know what it has changed. */
  breakRecords(): void {
    this.#records.clear();
  }

  #record(targets: readonly WriteTarget[]): void {
    for (const [id, record] of this.#records) {
      for (const target of targets) {
        if (target === unknownTarget || !isUnder(target, record.of, record.prefix)) continue;
        record.targets.add(target);
        record.bytes += Buffer.byteLength(target) + 8;
      }
      if (record.bytes > recordBytesMax) this.#records.delete(id);
    }
  }

  /** Requests that were routed before a rule was at this step. */
  older(of: MigrationKind, prefix: string, step: number): number {
    let count = 0;
    for (const { rules } of this.#requests) {
      if (rules.some((rule) => rule.of === of && rule.prefix === prefix && rule.step < step)) count += 1;
    }
    return count;
  }

  /** Writes that may change the catalog, or keys below a prefix. */
  writes(of: MigrationKind, prefix: string): number {
    let count = 0;
    for (const { targets } of this.#requests)
      count += targets.filter((target) => target === unknownTarget || isUnder(target, of, prefix)).length;
    return count;
  }
}
