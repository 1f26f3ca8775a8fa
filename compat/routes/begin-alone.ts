import type { ReadView } from '../../src/state/store.ts';
import { KeptPages } from '../watch/kept-pages.ts';
import type { Answer, LongAnswer, Read } from '../wire/http.ts';

/** Begins the answer to a read that no client waits on or shares. */
export function beginAlone(read: Read, view: ReadView): Answer | LongAnswer {
  const dependencies = { add: () => undefined };
  return read.begin?.(view, dependencies, new KeptPages(0)) ?? read.evaluate(view, dependencies);
}
