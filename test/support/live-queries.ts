import { tmpdir } from 'node:os';
import { BodyStore } from '../../compat/http/response/body-store.ts';
import {
  endsWait,
  LiveQueries,
  type LiveQueriesOptions,
  type SharedAnswer,
} from '../../compat/watch/live-queries.ts';
import type { Waiter } from '../../compat/watch/memo.ts';
import type { Read } from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import type { ReadView } from '../../src/state/store.ts';
import { countingScheduler } from './counting-scheduler.ts';

/** As a gateway has them, but with budgets so large that no answer pauses or is stored. */
export function liveQueriesOf(view: ReadView, options: Partial<LiveQueriesOptions> = {}): LiveQueries {
  const scheduler = countingScheduler(Infinity);
  return new LiveQueries({
    view,
    scheduler,
    memoBytesMax: 1024 * 1024,
    pagesBytesMax: 1024 * 1024,
    storeBody: new BodyStore({ directory: tmpdir(), scheduler, shortBytesMax: Infinity }).store,
    onDefect: (error) => {
      throw error;
    },
    ...options,
  });
}

/** The present answer, which must not pause. */
export function answerNow(live: LiveQueries, read: Read): SharedAnswer {
  const results: (SharedAnswer | Error)[] = [];
  live.request(read, (result) => results.push(result));
  return valueOf(must(results[0], 'the answer has paused'));
}

/** A blocking query with this index. */
export function waitAbove(
  live: LiveQueries,
  read: Read,
  index: number | bigint,
  deliver: (shared: SharedAnswer) => void,
): Waiter {
  return live.request(
    read,
    (result) => deliver(valueOf(result)),
    (shared) => endsWait(read, shared, index),
  );
}

function valueOf(result: SharedAnswer | Error): SharedAnswer {
  if (result instanceof Error) throw result;
  return result;
}
