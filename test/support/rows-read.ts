import { jest } from '@jest/globals';
import type { ReadView } from '../../src/state/store.ts';

/** Counts the rows that a store in memory hands out. The result tells how many those were since its last call. */
export function countRows(view: ReadView): () => number {
  const [range, byIndex, get] = [view.range.bind(view), view.byIndex.bind(view), view.get.bind(view)];
  let count = 0;
  const counted = <T>(rows: readonly T[]): readonly T[] => {
    count += rows.length;
    return rows;
  };
  jest.spyOn(view, 'range').mockImplementation((...given) => counted([...range(...given)]));
  const live = view.live.bind(view);
  jest.spyOn(view, 'live').mockImplementation((...given) => counted([...live(...given)]));
  const suspects = view.suspectChecks.bind(view);
  jest.spyOn(view, 'suspectChecks').mockImplementation((...given) => counted([...suspects(...given)]));
  jest.spyOn(view, 'byIndex').mockImplementation((...given) => counted([...byIndex(...given)]));
  jest.spyOn(view, 'get').mockImplementation((...given) => counted([get(...given)])[0]);
  return () => {
    const read = count;
    count = 0;
    return read;
  };
}
