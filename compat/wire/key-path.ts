/** A key's path under `/v1/kv/`, each segment percent-encoded. */
export function encodeKeyPath(key: string): string {
  return encodePath(`/${key}`).slice(1);
}

/** The path of a request, each segment percent-encoded. */
export function encodePath(path: string): string {
  return keepingSegments(path.split('/').map(encodeURIComponent).join('/'));
}

/** Escapes empty and dot segments, as in `/a/%2Fb` for `/a//b`. A server would otherwise redirect the request to another name. */
export function keepingSegments(path: string): string {
  return path.replaceAll(/(?<=\/)(?:\/|\.\.?(?=\/|$))/g, (found) =>
    found === '/' ? '%2F' : '%2E'.repeat(found.length),
  );
}
