/** Endpoints whose path ends in a token's secret. */
const secretPaths = /^(\/v1\/acl\/(?:destroy|info|clone)\/)[^?]+/;

/** A request's URL as logs may have it: without the secrets of tokens. */
export function shownUrl(url: string): string {
  return url
    .replace(secretPaths, '$1<hidden>')
    .replaceAll(/([?&])([^=&]*)=[^&]*/g, (pair, mark: string, name: string) =>
      isToken(name) ? `${mark}${name}=<hidden>` : pair,
    );
}

function isToken(name: string): boolean {
  try {
    return decodeURIComponent(name.replaceAll('+', ' ')) === 'token';
  } catch {
    return false;
  }
}
