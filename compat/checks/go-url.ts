import { domainToASCII } from 'node:url';
import { err, ok, type Result } from '../../src/kernel/result.ts';

/**
 * A URL as Go reads it. The `URL` of browsers is not used, because it refuses `http://:8080/` and IPv6 zones, and rewrites
 * what a server sees: `/a/../b`, backslashes, quotes in a query, a default port in the Host header.
 *
 * All parts are byte strings, with one character for each byte, as Node reads and writes the head of a message.
 */
export interface GoUrl {
  /** In lower case; '' for a relative URL. */
  readonly scheme: string;
  /** `name` or `name:password`, as written. */
  readonly user: string | undefined;
  /** With its port, as written. */
  readonly host: string;
  /** Escaped. */
  readonly path: string;
  /** With its question mark, or ''. */
  readonly query: string;
}

export function toByteString(text: string): string {
  return Buffer.from(text).toString('latin1');
}

export function fromByteString(bytes: string): string {
  return Buffer.from(bytes, 'latin1').toString();
}

const urlParts = /^(?:([a-z][a-z\d+.-]*):)?(?:\/\/(?:([^/?#]*)@)?([^/?#]*))?([^?#]*)(\?[^#]*)?/i;

/** Go has no such limit, but servers take far less. */
const lengthMax = 64 * 1024;

/** Parses a byte string. The error is Go's text. */
export function parseGoUrl(text: string): Result<GoUrl, string> {
  if (text.length > lengthMax) return err(`the URL has more than ${lengthMax} bytes`);
  if (/[^ -~\u0080-\u00ff]/.test(text)) return err('net/url: invalid control character in URL');
  const [, scheme = '', user, host = '', path = '', query = ''] = urlParts.exec(text) ?? [];
  const badEscape = /%(?![\da-f]{2})[^/]{0,2}/i.exec(`${user ?? ''}/${host}/${path}`);
  if (badEscape !== null) return err(`invalid URL escape "${badEscape[0]}"`);
  const port = /:[^:\]]*$/.exec(host)?.[0] ?? ':';
  if (!/^:\d*$/.test(port)) return err(`invalid port "${port}" after host`);
  const strange = /[ \\^`{|}]/.exec(host);
  if (strange !== null) return err(`invalid character ${JSON.stringify(strange[0])} in host name`);
  return ok({
    scheme: scheme.toLowerCase(),
    user,
    host: host.replace(/:$/, ''),
    path: escapedPath(path),
    query,
  });
}

/** A path stays as written if all of it is escaped properly. Otherwise it is escaped anew. */
function escapedPath(path: string): string {
  if (/^[\w\-.~!$&'()*+,;=:@[\]%/]*$/.test(path)) return path;
  return unescaped(path).replaceAll(
    /[^\w\-.~$&+,/:;=@]/g,
    (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );
}

function unescaped(text: string): string {
  return text.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
}

/** The URL that `reference` names when it is read at `base` (RFC 3986, 5.2). */
export function resolveGoUrl(base: GoUrl, reference: GoUrl): GoUrl {
  const { scheme, host, path, query } = reference;
  if (scheme !== '' || host !== '') {
    return { ...reference, scheme: scheme || base.scheme, path: withoutDots(path) };
  }
  if (path === '') return { ...base, query: query || base.query };
  const directory = path.startsWith('/') ? '' : base.path.slice(0, base.path.lastIndexOf('/') + 1) || '/';
  return { ...base, path: withoutDots(directory + path), query };
}

function withoutDots(path: string): string {
  return path.startsWith('/') ? new URL(`http://host${path}`).pathname : path;
}

/** Where to connect. Without a host name that is this machine. */
export function hostPortOf(url: GoUrl): { readonly host: string; readonly port: number } {
  const { name, port } = nameAndPort(url);
  return {
    host: name.replaceAll(/[[\]]/g, '') || 'localhost',
    port: port === '' ? (url.scheme === 'https' ? 443 : 80) : Number(port.slice(1)),
  };
}

/** The Host header, which has no IPv6 zone. */
export function hostHeader(url: GoUrl): string {
  const { name, port } = nameAndPort(url);
  return name.replace(/%.*\]/, ']') + port;
}

function nameAndPort({ host }: GoUrl): { readonly name: string; readonly port: string } {
  const port = /:\d+$/.exec(host)?.[0] ?? '';
  const name = fromByteString(unescaped(host.slice(0, host.length - port.length)));
  return { name: /^[ -~]*$/.test(name) ? name : domainToASCII(name), port };
}

/** The target in the request line. Go sends a space in the query as it is, which breaks that line. */
export function requestTarget({ path, query }: GoUrl): string {
  return (path || '/') + query.replaceAll(' ', '%20');
}

/** The Authorization header for the user of a URL. */
export function basicAuthorization(user: string): string {
  const pair = unescaped(user) + (user.includes(':') ? '' : ':');
  return `Basic ${Buffer.from(pair, 'latin1').toString('base64')}`;
}

/** The URL as a byte string, with its password hidden. */
export function goUrlText({ scheme, user, host, path, query }: GoUrl): string {
  const shownUser = user === undefined ? '' : `${user.replace(/:.*/, ':***')}@`;
  return `${scheme}://${shownUser}${host}${path}${query}`;
}
