import { Kind } from '../../src/state/kinds.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import type { ReadView, Row } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';

const ofSession = topic.session('');

/** The ids of this replica's sessions that are twins of Consul's sessions. Every commit updates them. */
export class Twins {
  readonly #view: ReadView;
  #ids: Set<string> | undefined;

  constructor(view: ReadView) {
    this.#view = view;
  }

  get ids(): ReadonlySet<string> {
    this.#ids ??= new Set([...this.#view.live(Kind.session)].filter(isTwin).map(({ key }) => key));
    return this.#ids;
  }

  committed(touched: ReadonlySet<string>): void {
    if (this.#ids === undefined || !touched.has(topic.sessions)) return;
    for (const name of touched) {
      if (!name.startsWith(ofSession)) continue;
      const id = name.slice(ofSession.length);
      if (isTwin(this.#view.get(Kind.session, id))) this.#ids.add(id);
      else this.#ids.delete(id);
    }
  }
}

function isTwin(row: Row | undefined): boolean {
  return row !== undefined && row.value !== null && sessionValue(row).paired === true;
}
