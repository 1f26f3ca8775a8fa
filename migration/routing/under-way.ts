import type { MigrationKind, PhaseRule } from '../../src/state/migration/phases.ts';
import { catalogTarget, mayChangeBelow, type WriteTarget } from '../dual-write/write-target.ts';

interface Request {
  readonly rules: readonly PhaseRule[];
  readonly targets: readonly WriteTarget[];
}

/** Requests that clients wait for: the rules by which they were routed, and what they write. */
export class RequestsUnderWay {
  readonly #requests = new Set<Request>();

  /** Returns how to say that the request is answered. */
  begin(rules: readonly PhaseRule[], targets: readonly WriteTarget[] = []): () => void {
    const request = { rules, targets };
    this.#requests.add(request);
    return () => this.#requests.delete(request);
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
    const isMeant = (target: WriteTarget): boolean =>
      of === 'catalog' ? target === catalogTarget : mayChangeBelow(target, prefix);
    let count = 0;
    for (const { targets } of this.#requests) count += targets.filter(isMeant).length;
    return count;
  }
}
