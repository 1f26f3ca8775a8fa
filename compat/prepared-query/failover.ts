import type { ServiceQuery } from '../../src/state/values.ts';

/**
 * The datacenters that a query tries when it finds nothing in this one, in Consul's order: the nearest ones, then those that it
 * names. `others`: all that are known, the nearest first.
 */
export function failoverOrder(
  { nearestN, datacenters, targets }: ServiceQuery['failover'],
  others: readonly string[],
): readonly string[] {
  const named = [...(datacenters ?? []), ...(targets ?? []).map(({ datacenter }) => datacenter)];
  const known = named.filter((datacenter) => others.includes(datacenter));
  return [...new Set([...others.slice(0, nearestN), ...known])];
}

/** Whether a query names any other datacenter. */
export function mayFailOver({ nearestN, datacenters, targets }: ServiceQuery['failover']): boolean {
  return nearestN > 0 || (datacenters ?? []).length > 0 || (targets ?? []).length > 0;
}

/** Calls `work` after this many milliseconds, unless the returned function is called before. */
export type After = (ms: number, work: () => void) => () => void;

export interface Found<T> {
  /** Undefined: no datacenter has an instance. */
  readonly found: T | undefined;
  /** How many datacenters were asked. */
  readonly asked: number;
}

/** How long one datacenter may be silent before the next one is asked as well. Guess: above any round trip on earth. */
export const patienceMs = 500;

/**
 * Asks one datacenter after the other until one has instances. `ask` resolves with undefined, or rejects, where there are
 * none. A silent datacenter does not delay the response: the next one is asked beside it, and the first response counts.
 */
export function askInOrder<T>(
  datacenters: readonly string[],
  ask: (datacenter: string) => Promise<T | undefined>,
  after: After,
): Promise<Found<T>> {
  return new Promise((resolve) => {
    let asked = 0;
    let open = 0;
    let isOver = false;
    let stopWaiting = (): void => {};
    const end = (found: T | undefined): void => {
      isOver = true;
      stopWaiting();
      resolve({ found, asked });
    };
    const askNext = (): void => {
      stopWaiting();
      const datacenter = datacenters[asked];
      if (datacenter === undefined) {
        if (open === 0) end(undefined);
        return;
      }
      asked += 1;
      open += 1;
      const attempt = asked;
      stopWaiting = after(patienceMs, askNext);
      const settled = (found: T | undefined): void => {
        open -= 1;
        if (isOver) return;
        if (found !== undefined) end(found);
        else if (attempt === asked || open === 0) askNext();
      };
      ask(datacenter).then(settled, () => settled(undefined));
    };
    askNext();
  });
}
