import { flat } from '../../../src/kernel/flat-text.ts';
import { keepingSegments } from '../../wire/key-path.ts';

/**
 * What Go's ServeMux and Consul's handlers make of a request path before any route sees it.
 *
 * - `redirect`: the path contained `//`, `.` or `..` without escapes. Consul redirects to the cleaned path. Escaped ones, as in
 *   `a%2F%2Fb`, are a part of the name.
 * - `unprintable`: Consul responds with 400 with an empty body.
 * - `malformed`: an escape does not decode to UTF-8. Refused with 400.
 */
export type CleanPath =
  | { readonly kind: 'path'; readonly path: string }
  | { readonly kind: 'redirect'; readonly path: string }
  | { readonly kind: 'unprintable' }
  | { readonly kind: 'malformed' };

/** Without empty segments, and without such that begin with a dot. */
const plainPath = /^(?:\/(?![/.])[\w\-~!$&'()*+,;=:@. ]*){1,64}$/;
const unprintable = /[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u;

export function cleanPath(rawPath: string): CleanPath {
  // A shortcut for nearly all paths, which need neither decoding nor cleaning. Caches keep the key in a path, but must not keep the request.
  if (plainPath.test(rawPath)) return { kind: 'path', path: flat(rawPath) };
  let path: string;
  try {
    path = decodeURIComponent(rawPath);
  } catch {
    return { kind: 'malformed' };
  }
  if (unprintable.test(path)) return { kind: 'unprintable' };
  const clean = goPathClean(rawPath);
  if (clean !== rawPath) return { kind: 'redirect', path: decodeURIComponent(clean) };
  return { kind: 'path', path };
}

/** Go's `path.Clean` with a trailing slash kept, as net/http's `cleanPath` does. */
export function goPathClean(path: string): string {
  const rooted = path.startsWith('/') ? path : `/${path}`;
  const out: string[] = [];
  for (const segment of rooted.split('/')) {
    if (segment === '' || segment === '.') continue;
    if (segment === '..') out.pop();
    else out.push(segment);
  }
  const clean = `/${out.join('/')}`;
  return rooted.endsWith('/') && clean !== '/' ? `${clean}/` : clean;
}

/** Go's `URL.EscapedPath` of a decoded path. Its empty and dot segments stay escaped. */
export function escapePath(path: string): string {
  return keepingSegments(encodeURI(path)).replaceAll(
    /[?#[\]!'()*]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

const htmlEscapes: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&#34;',
  "'": '&#39;',
};

/** Escapes text for HTML as Go's `http.Redirect` does. */
export function escapeHtml(text: string): string {
  return text.replaceAll(/[&<>"']/g, (char) => htmlEscapes[char] ?? char);
}
