import { forEach } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { checkValue, livePartsOfNode } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { nodeOfRow } from './catalog-entries.ts';

/** Finds this replica's critical and warning checks without a pass over all checks. */
export class UnhealthyChecks {
  readonly #view: ReadView;
  /** The nodes that may have such a check. */
  readonly #nodes = new Set<string>();
  #loaded: Promise<void> | undefined;

  constructor(view: ReadView) {
    this.#view = view;
  }

  /** To be called with each node that a commit has changed. */
  touched(node: string): void {
    this.#nodes.add(node);
  }

  async withStatus(status: string): Promise<readonly Row[]> {
    const task = 'replicating the catalog';
    const note = (row: Row): unknown => isUnhealthy(row) && this.#nodes.add(nodeOfRow(row));
    await (this.#loaded ??= Promise.resolve(
      scheduler.run(task, forEach(rowsInPages(this.#view, Kind.check), note)),
    ));
    const rows: Row[] = [];
    const collect = (node: string): void => {
      const unhealthy = [...livePartsOfNode(this.#view, Kind.check, node)].filter(isUnhealthy);
      if (unhealthy.length === 0) this.#nodes.delete(node);
      rows.push(...unhealthy.filter((row) => checkValue(row).status === status));
    };
    await scheduler.run(task, forEach([...this.#nodes], collect));
    return rows;
  }
}

function isUnhealthy(row: Row): boolean {
  return row.value !== null && checkValue(row).status !== 'passing';
}
