/** A key's path under `/v1/kv/`, each segment percent-encoded. The key must have no empty or dot segment. */
export function encodeKeyPath(key: string): string {
  return key.split('/').map(encodeURIComponent).join('/');
}
