import { isIP } from 'node:net';
import type { IncomingHttpHeaders } from 'node:http';

// Some endpoints change the whole fleet (`Route.sameOriginOnly`). Programs and this gateway's own pages may use
// them. Pages of other origins may not, nor pages that reached this gateway by DNS rebinding.

const otherOrigin = 'Orders are not taken from pages of another origin';

/**
 * Why a request is refused; undefined if it is allowed. `pageHosts`: names under which this gateway's pages may be
 * opened, besides IP addresses and names that cannot be registered publicly.
 */
export function browserOriginProblem(
  headers: IncomingHttpHeaders,
  pageHosts: readonly string[],
): string | undefined {
  const { origin } = headers;
  const site = headers['sec-fetch-site'];
  if (site !== undefined && site !== 'same-origin' && site !== 'none') return otherOrigin;
  if (origin !== undefined) {
    const from = urlOf(origin);
    if (from === undefined) return otherOrigin;
    // A proxy may have put its own name for this gateway into the Host header. Then the operator has listed the
    // public name in `pageHosts`.
    if (!isNamed(from, pageHosts)) {
      if (!/^https?:/i.test(origin) || !sameHost(from, urlOf(`http://${headers.host ?? ''}`)))
        return otherOrigin;
      const problem = pageHostProblem(headers.host, pageHosts);
      if (problem !== undefined) return problem;
    }
  }
  const isBrowser = origin !== undefined || site !== undefined;
  // HTML forms cannot send this type, and scripts of other origins would need a preflight request first.
  if (isBrowser && !/^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '')) {
    return 'Orders from a browser are JSON: Content-Type application/json';
  }
  return undefined;
}

/**
 * Why a page opened at this host (a Host header) may not send such requests; undefined if it may. Anybody can point
 * a public name at this gateway, and for the browser a page under that name has the gateway's origin.
 */
export function pageHostProblem(host: string | undefined, pageHosts: readonly string[]): string | undefined {
  const found = urlOf(`http://${host ?? ''}`);
  if (found === undefined) return otherOrigin;
  const { hostname } = found;
  if (isNamed(found, pageHosts) || isIP(hostname.replaceAll(/^\[|\]$/g, '')) !== 0) return undefined;
  if (!hostname.includes('.') || /\.(localhost|consul|internal|local|test|home\.arpa)$/.test(hostname)) {
    return undefined;
  }
  return `Orders are not taken from a page at ${hostname}: open it at an address, or name that host in migration.page_hosts`;
}

function isNamed({ host, hostname }: URL, pageHosts: readonly string[]): boolean {
  return pageHosts.some((name) => [host, hostname].includes(name.toLowerCase()));
}

function sameHost(a: URL, b: URL | undefined): boolean {
  return a.hostname === b?.hostname && portOf(a) === portOf(b);
}

/** A Host header omits the default port of its scheme, and does not tell the scheme. */
function portOf({ port }: URL): string {
  return port === '80' || port === '443' ? '' : port;
}

function urlOf(origin: string): URL | undefined {
  const url = URL.parse(origin);
  return url === null || url.hostname === '' || url.username !== '' ? undefined : url;
}
