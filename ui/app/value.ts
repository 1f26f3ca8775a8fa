/** A value of a key as a person reads it. */
export type ReadableValue =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'binary'; readonly length: number; readonly start: string };

const shownBytes = 256;

/** `value`: base64 as Consul sends it; null for an empty value. */
export function readable(value: string | null): ReadableValue {
  const bytes = Uint8Array.from(atob(value ?? ''), (char) => char.charCodeAt(0));
  try {
    // A byte-order mark is part of the value.
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    if (!text.includes('\0')) return { kind: 'text', text };
  } catch {
    // Not text.
  }
  const start = [...bytes.subarray(0, shownBytes)]
    .map((byte) => byte.toString(16).padStart(2, '0'))
    .join(' ');
  return { kind: 'binary', length: bytes.length, start: bytes.length > shownBytes ? `${start} …` : start };
}

/** A name as part of a path, each segment escaped. */
export function escapedPath(name: string): string {
  return name.split('/').map(encodeURIComponent).join('/');
}

export function keyPath(key: string): string {
  return `/v1/kv/${escapedPath(key)}`;
}

/**
 * A text field turns every line ending into `\n`. This gives each unchanged line its original ending back, and other lines the
 * ending that the original begins with.
 */
export function withLineEndingsOf(original: string, edited: string): string {
  const endings = new Map<string, string[]>();
  const lines = [...original.matchAll(/([^\r\n]*)(\r\n|\r|\n)/gy)];
  for (const [, line = '', ending = ''] of lines) {
    if (!endings.has(line)) endings.set(line, []);
    endings.get(line)?.push(ending);
  }
  const usual = lines[0]?.[2] ?? '\n';
  return edited.replaceAll(/([^\n]*)\n/gy, (_, line: string) => line + (endings.get(line)?.shift() ?? usual));
}
