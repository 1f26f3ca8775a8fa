import { iso } from '../number-text.ts';
import { exampleText } from './examples.ts';
import type { Sighting, ToldSighting } from './subject-model.ts';

type MayName = Parameters<typeof exampleText>[1];

/** A subject used to be served if it had at least `servedMin` requests before a run, and hardly any of them had the run's outcome. */
const [servedMin, earlierShareMax] = [10, 0.05];

/** What all gateways have seen of one subject, by `kind:outcome`. `toMs`: the end of the window. */
export function sumSightings(
  all: readonly ToldSighting[],
  toMs: number,
  mayName: MayName,
): Record<string, Sighting> {
  const byKey = Map.groupBy(all, ({ key }) => key);
  return Object.fromEntries([...byKey].map(([key, same]) => [key, sumOfOne(same, toMs, mayName)]));
}

function sumOfOne(all: readonly ToldSighting[], toMs: number, mayName: MayName): Sighting {
  const latest = all.reduce((a, b) => (b.lastMs > a.lastMs ? b : a));
  // Behind a balancer each gateway sees a part of the same run.
  const run = all.filter(({ lastMs }) => lastMs >= latest.runMs);
  const sum = (of: (each: ToldSighting) => number): number =>
    run.reduce((total, each) => total + of(each), 0);
  const earlier = sum(({ from }) => from);
  const { example, by } = latest;
  // The latest run says nothing about a window in the past.
  const isInside = latest.lastMs <= toMs;
  const answers = all.flatMap(({ isAsAtConsul }) => isAsAtConsul ?? []);
  return {
    first: iso(Math.min(...all.map(({ firstMs }) => firstMs))),
    last: iso(Math.min(toMs, latest.lastMs)),
    isOngoing: isInside && latest.isOngoing,
    longestRun: all.reduce((total, { longest, hits }) => total + Math.max(longest, hits), 0),
    by,
    ...(answers.length > 0 && { isAsAtConsul: !answers.includes(false) }),
    ...(all.every((each) => each.hasSameRights) && { hasSameRights: true }),
    ...(example && { example: exampleText(example, mayName) }),
    ...(example?.of && { about: example.of }),
    ...(isInside && {
      run: {
        since: iso(Math.min(...run.map(({ runMs }) => runMs))),
        hits: sum(({ hits }) => hits),
        of: sum(({ hits, from, to }) => Math.max(hits, to - from)),
        wasServed: earlier >= servedMin && sum(({ earlierHits }) => earlierHits) <= earlierShareMax * earlier,
      },
    }),
  };
}
