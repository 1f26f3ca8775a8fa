import { flat } from '../../src/kernel/flat-text.ts';
import type { Route } from '../../compat/routes/route.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';

/** How many unknown paths are counted at most. The bound is needed because clients choose the paths. */
const unknownMax = 64;

/** Counts, by endpoint, requests that Consul answers and that this fleet would refuse. */
export class UnsupportedEndpoints {
  readonly #counts = new Map<string, number>();
  #unknown = 0;

  note(request: ApiRequest, route: Route): void {
    if (route.state !== 'refused' && route.state !== 'later') return;
    const name = `${request.method} ${route.path === '' ? shortened(request.path) : route.path}`;
    const stored = this.#counts.get(name);
    if (stored === undefined && route.path === '') {
      if (this.#unknown >= unknownMax) return;
      this.#unknown += 1;
    }
    this.#counts.set(name, (stored ?? 0) + 1);
  }

  get counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#counts);
  }
}

/** The first three parts of a path: what follows may be anything. */
function shortened(path: string): string {
  return flat(path.split('/', 4).join('/').slice(0, 100));
}
