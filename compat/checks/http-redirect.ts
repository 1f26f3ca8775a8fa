import { validateHeaderName, validateHeaderValue } from 'node:http';
import type { CheckHeader } from './definition.ts';
import {
  type GoUrl,
  fromByteString,
  goUrlText,
  parseGoUrl,
  hostPortOf,
  resolveGoUrl,
  toByteString,
} from './go-url.ts';

/** A request in a chain of redirects. The values of its headers are byte strings. */
export type Hop = {
  readonly method: string;
  readonly url: GoUrl;
  readonly header: CheckHeader;
  readonly body: string;
};

/** The parts of a response that decide about a redirect. */
export type RedirectResponse = {
  readonly statusCode?: number | undefined;
  readonly headers: { readonly location?: string | undefined };
};

/** Validates method, URL and headers of a check before its first run. The problem is Go's text. */
export function checkTarget(
  method: string,
  url: string,
  header: CheckHeader,
): { readonly url: GoUrl; readonly header: CheckHeader } | { readonly problem: string } {
  const fail = (reason: string): { readonly problem: string } => ({
    problem: `${operation(method)} "${url}": ${reason}`,
  });
  if (!/^[!#$%&'*+\-.^_`|~0-9A-Za-z]+$/.test(method))
    return { problem: `net/http: invalid method "${method}"` };
  const parsed = parseGoUrl(toByteString(url));
  if (!parsed.ok) return { problem: `parse ${JSON.stringify(url)}: ${parsed.error}` };
  const sent = Object.fromEntries(
    Object.entries(header).map(([name, values]) => [name, values.map(toByteString)]),
  );
  const problem = urlProblem(parsed.value) ?? headerProblem(sent);
  return problem === undefined ? { url: parsed.value, header: sent } : fail(problem);
}

function urlProblem({ scheme, host }: GoUrl): string | undefined {
  if (scheme !== 'http' && scheme !== 'https') return `unsupported protocol scheme "${scheme}"`;
  return host === '' ? 'http: no Host in request URL' : undefined;
}

function headerProblem(header: CheckHeader): string | undefined {
  for (const [name, values] of Object.entries(header)) {
    if (throws(() => validateHeaderName(name))) {
      return `net/http: invalid header field name ${JSON.stringify(name)}`;
    }
    // The value is not shown, since it may be a secret.
    if (values.some((value) => throws(() => validateHeaderValue(name, value)))) {
      return `net/http: invalid header field value for ${JSON.stringify(name)}`;
    }
  }
  return undefined;
}

function throws(call: () => void): boolean {
  try {
    call();
    return false;
  } catch {
    return true;
  }
}

/** A method as Go writes it in errors: `Get`, `Post`. */
export function operation(method: string): string {
  return `${method.slice(0, 1)}${method.slice(1).toLowerCase()}`;
}

/** Whether requests of this method send `Content-Length: 0` if they have no body. */
export function sendsEmptyLength(method: string): boolean {
  return method === 'POST' || method === 'PUT' || method === 'PATCH';
}

/**
 * The next request after a response, as Go's client sends it. After 301, 302 and 303 it is a GET without a body,
 * except for HEAD; 307 and 308 repeat the request. Undefined if there is no redirect.
 */
export function redirectHop(
  hop: Hop,
  response: RedirectResponse,
): { readonly hop: Hop; readonly location: string } | { readonly problem: string } | undefined {
  const code = response.statusCode ?? 0;
  const repeats = code === 307 || code === 308;
  if (!repeats && code !== 301 && code !== 302 && code !== 303) return undefined;
  const { location } = response.headers;
  if (location === undefined || location === '') return undefined;
  const reference = parseGoUrl(location);
  if (!reference.ok) return { problem: `failed to parse Location header "${location}": ${reference.error}` };
  const url = resolveGoUrl(hop.url, reference.value);
  const problem = urlProblem(url);
  if (problem !== undefined) return { problem };
  const header = headerForHop(hop, url, reference.value.scheme === '');
  if (repeats) return { hop: { ...hop, url, header }, location };
  const method = hop.method === 'HEAD' ? 'HEAD' : 'GET';
  return { hop: { method, url, header, body: '' }, location };
}

const secretNames = new Set(['authorization', 'www-authenticate', 'cookie', 'cookie2']);

/**
 * The headers of a redirected request. Credentials are sent only to the same host and its subdomains, and a custom
 * Host header only for relative redirects.
 */
function headerForHop(hop: Hop, url: GoUrl, relative: boolean): CheckHeader {
  const [from, to] = [hostPortOf(hop.url).host.toLowerCase(), hostPortOf(url).host.toLowerCase()];
  const sameSite = to === from || to.endsWith(`.${from}`);
  const kept = Object.entries(hop.header).filter(([name]) => {
    const lower = name.toLowerCase();
    if (lower === 'referer') return false;
    if (lower === 'host') return relative;
    return sameSite || !secretNames.has(lower);
  });
  const referer = goUrlText({ ...hop.url, user: undefined });
  const leaks = hop.url.scheme === 'https' && url.scheme === 'http';
  return { ...Object.fromEntries(kept), ...(!leaks && { Referer: [referer] }) };
}

/** A URL for output, with its password hidden. */
export function shownUrl(url: GoUrl): string {
  return fromByteString(goUrlText(url));
}
