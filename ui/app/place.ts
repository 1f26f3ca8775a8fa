import { useLayoutEffect, useState } from 'preact/hooks';
import { escapedPath, isRewritten } from './value.ts';
import { mayDropUnsaved } from './unsaved.ts';

/** Path under which the pages are served, with a slash at both ends. */
export const base = document.documentElement.dataset['base'] ?? '/ui/';

/** What the address says is to be shown. */
export interface Place {
  readonly page: PageName;
  /** The service, node, key or prefix that the page is about; empty for a list. */
  readonly name: string;
  /** A name that ends in `/` means the key of that name, and not the folder. */
  readonly isValue?: boolean;
  /** Empty for the gateway's own. A link without it stays in the datacenter that is shown. */
  readonly datacenter?: string;
}

const pageNames = [
  'overview',
  'services',
  'nodes',
  'keys',
  'locks',
  'top',
  'members',
  'access',
  'migration',
  'reports',
] as const;
export type PageName = (typeof pageNames)[number];

/** Where Consul's own console had its pages, below the name of a datacenter. */
const consulPages: Readonly<Record<string, PageName>> = {
  kv: 'keys',
  acls: 'access',
  'lock-sessions': 'locks',
  services: 'services',
  nodes: 'nodes',
  intentions: 'services',
  overview: 'overview',
};

/** Reads a path below `base`, also one of Consul's console. */
export function placeOf(path: string): Place {
  const segments = path.split('/');
  const [first = '', second = ''] = segments;
  const own = pageNames.find((name) => name === first);
  if (own !== undefined) return { page: own, name: decoded(segments.slice(1)) };
  const page = consulPages[second];
  if (page === undefined) return { page: 'overview', name: '' };
  const rest = segments.slice(2);
  if (page === 'keys') return { page, name: decoded(rest.at(-1) === 'edit' ? rest.slice(0, -1) : rest) };
  if (page === 'access') return { page, name: decoded(rest).replace(/\/create$/, '/new') };
  // Below a service or node Consul had tabs such as `instances`.
  return { page, name: decoded(rest.slice(0, 1)) };
}

function decoded(segments: readonly string[]): string {
  return segments
    .map((segment) => {
      try {
        return decodeURIComponent(segment);
      } catch {
        return segment;
      }
    })
    .join('/');
}

/** The other pages show what only a datacenter's own gateways know. */
export function servesOtherDatacenters(page: PageName): boolean {
  return ['services', 'nodes', 'keys', 'locks', 'access'].includes(page);
}

export const ownDatacenter = document.documentElement.dataset['datacenter'] ?? '';

/** The datacenter in the address, where Consul's console had it too. Empty for the gateway's own. */
export function shownDatacenter(): string {
  const path = location.pathname.slice(base.length);
  const [first = ''] = path.split('/');
  const named = pageNames.some((name) => name === first)
    ? new URLSearchParams(location.search).get('dc')
    : first;
  return named === ownDatacenter || !servesOtherDatacenters(placeOf(path).page) ? '' : (named ?? '');
}

export function addressOf({ page, name, isValue = false, datacenter = shownDatacenter() }: Place): string {
  const query = new URLSearchParams({
    ...(datacenter !== '' && servesOtherDatacenters(page) && { dc: datacenter }),
    ...(isValue && name.endsWith('/') && { show: 'value' }),
  }).toString();
  // With its slashes escaped, the name stays as it is.
  const path = isRewritten(name) ? encodeURIComponent(name) : escapedPath(name);
  return `${base}${page}${name === '' ? '' : `/${path}`}${query && `?${query}`}`;
}

const moved = 'grapevine-moved';

/** The address of the page that is shown. */
let shownUrl = new URL(location.href);

/** The parts of an address that choose the page. A search is not among them. */
export function pageOf({ pathname, searchParams }: URL): string {
  return JSON.stringify([pathname, searchParams.get('dc'), searchParams.get('show')]);
}

function mayLeaveFor(address: URL): boolean {
  return pageOf(address) === pageOf(shownUrl) || mayDropUnsaved();
}

// Back and Forward cannot be cancelled, so the address is put back.
addEventListener('popstate', () => {
  if (mayLeaveFor(new URL(location.href))) announceMove();
  else history.pushState(null, '', shownUrl);
});

function announceMove(): void {
  shownUrl = new URL(location.href);
  dispatchEvent(new Event(moved));
}

/** As `go`, unless the user wants to keep unsaved changes. Returns whether it has gone. */
export function leaveFor(place: Place): boolean {
  const mayLeave = mayLeaveFor(new URL(addressOf(place), location.href));
  if (mayLeave) go(place);
  return mayLeave;
}

/** `replace`: the present address leaves the history. */
export function go(place: Place, { replace = false } = {}): void {
  history[replace ? 'replaceState' : 'pushState'](null, '', addressOf(place));
  announceMove();
}

/** State that the address keeps in its query, such as a search. Empty: it is left out. */
export function useParameter(name: string): readonly [string, (value: string) => void] {
  const read = (): string => new URLSearchParams(location.search).get(name) ?? '';
  const [value, setValue] = useState(read);
  useMoves(() => setValue(read()));
  const set = (next: string): void => {
    setValue(next);
    const address = new URL(location.href);
    if (next === '') address.searchParams.delete(name);
    else address.searchParams.set(name, next);
    history.replaceState(null, '', address);
    shownUrl = address;
  };
  return [value, set];
}

/** The place that the address names, and a new rendering whenever it changes. */
export function usePlace(): Place {
  const read = (): Place => ({
    ...placeOf(location.pathname.slice(base.length)),
    datacenter: shownDatacenter(),
    isValue: new URLSearchParams(location.search).get('show') === 'value',
  });
  const [place, setPlace] = useState(read);
  useMoves(() => setPlace(read()));
  return place;
}

function useMoves(look: () => void): void {
  useLayoutEffect(() => {
    addEventListener(moved, look);
    return () => removeEventListener(moved, look);
  }, [look]);
}
