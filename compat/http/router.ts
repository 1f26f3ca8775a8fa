import type { Route } from '../routes/route.ts';

/** Where Grapevine's own endpoints are. Express serves them. */
export const ownApiPrefix = '/v1/grapevine/';

export interface Match {
  readonly route: Route;
  /** What follows the route's path. */
  readonly rest: string;
}

/** Finds routes as Go's ServeMux does: an exact path wins, else the longest prefix that ends in a slash. */
export class Router {
  readonly #exact = new Map<string, Route>();
  /** Routes that end in a slash, by family (`/v1/kv/`) and within it the longest first. */
  readonly #prefixes = new Map<string, Route[]>();

  constructor(routes: readonly Route[]) {
    for (const route of routes) {
      const family = familyOf(route.path);
      if (!route.path.endsWith('/') || family === undefined) this.#exact.set(route.path, route);
      else this.#prefixes.set(family, [...(this.#prefixes.get(family) ?? []), route]);
    }
    for (const family of this.#prefixes.values()) family.sort((a, b) => b.path.length - a.path.length);
  }

  match(path: string): Match | undefined {
    const exact = this.#exact.get(path);
    if (exact !== undefined) return { route: exact, rest: '' };
    const route = this.#prefixes.get(familyOf(path) ?? '')?.find((each) => path.startsWith(each.path));
    return route && { route, rest: path.slice(route.path.length) };
  }

  /** Whether `path` plus a slash is a route: ServeMux then redirects there. */
  wantsSlash(path: string): boolean {
    const wanted = `${path}/`;
    return this.#prefixes.get(familyOf(wanted) ?? '')?.some((route) => route.path === wanted) ?? false;
  }
}

/** The path up to its third slash: `/v1/kv/` for `/v1/kv/a/b`. Undefined if it has fewer slashes. */
function familyOf(path: string): string | undefined {
  const end = path.indexOf('/', path.indexOf('/', 1) + 1);
  return end <= 0 ? undefined : path.slice(0, end + 1);
}
