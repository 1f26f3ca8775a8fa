import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { failure, type ApiRequest, type Reply } from '../../wire/http.ts';
import { parseRoundedIndex } from '../../wire/rounded-index.ts';

/** The part of a list that a client asks for. */
export interface ListWindow {
  /** Items at most. */
  readonly limit: number;
  /** The item behind which it begins; '': with the first one. */
  readonly after: string;
  /** The index whose state it shows. Undefined: the present one. */
  readonly at: number | undefined;
  /** The present index of all keys: a later response begins a later state. */
  readonly now: number;
  /** The rest of the request, which tells its response from others. */
  readonly query: string;
  /** The header that names the next part, of the same state. */
  next(last: string, at: number): Readonly<Record<string, string>>;
}

const parameters: ReadonlySet<string> = new Set(['limit', 'after', 'at']);

/** Undefined: the client asks for the whole list. */
export function windowOf({ path, query }: ApiRequest, view: ReadView): Result<ListWindow | undefined, Reply> {
  if (![...parameters].some((name) => query.has(name))) return ok(undefined);
  const limit = query.has('limit') ? positive(query.get('limit')) : Infinity;
  if (limit === undefined) return err(failure(400, 'Invalid limit: it is a number of items, from 1 on'));
  const at = query.has('at') ? positive(query.get('at')) : undefined;
  if (query.has('at') && at === undefined) {
    const why = parseRoundedIndex(query.get('at')) === undefined ? '' : ': it needs all its digits';
    return err(failure(400, `Invalid at${why}`));
  }
  if (query.get('index') !== '' && query.get('index') !== '0') {
    return err(
      failure(400, 'A part of a list cannot be waited for: leave out index, or limit, after and at'),
    );
  }
  const rest = [...query.names()]
    // A client that sent its token in the URL adds it again.
    .filter((name) => !parameters.has(name) && name !== 'token')
    .flatMap((name) => query.all(name).map((value) => parameter(name, value)));
  const next = (last: string, index: number): Readonly<Record<string, string>> => {
    const where = [`limit=${limit}`, parameter('after', last), `at=${index}`];
    const url = `${path.split('/').map(encodeURIComponent).join('/')}?${[...rest, ...where].join('&')}`;
    return { Link: `<${url}>; rel="next"` };
  };
  const now = view.tableIndex(Kind.kv);
  return ok({ limit, after: query.get('after'), at, now, query: rest.join('&'), next });
}

function parameter(name: string, value: string): string {
  return value === '' ? encodeURIComponent(name) : `${encodeURIComponent(name)}=${encodeURIComponent(value)}`;
}

function positive(text: string): number | undefined {
  const value = /^\d{1,16}$/.test(text) ? Number(text) : 0;
  return value > 0 && Number.isSafeInteger(value) ? value : undefined;
}

/** Counts the items of a response up to the limit. */
export class ItemLimit {
  #left: number;
  #last = '';
  #isPassed = false;

  constructor(limit = Infinity) {
    this.#left = limit;
  }

  /** Whether the response takes one more item. */
  takes(name: string): boolean {
    if (this.#left === 0) {
      this.#isPassed = true;
      return false;
    }
    this.#left -= 1;
    this.#last = name;
    return true;
  }

  /** The last item, where more follow. */
  get last(): string | undefined {
    return this.#isPassed ? this.#last : undefined;
  }
}
