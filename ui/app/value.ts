/** A value of a key as a person reads it. */
export type ReadableValue =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'binary'; readonly length: number; readonly start: string };

const shownBytes = 256;

/** `value`: base64 as Consul sends it; null for an empty value. */
export function bytesOf(value: string | null): Uint8Array<ArrayBuffer> {
  const chars = atob(value ?? '');
  return new Uint8Array(chars.length).map((_, at) => chars.charCodeAt(at));
}

export function readable(value: string | null): ReadableValue {
  const bytes = bytesOf(value);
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

/** Whether browsers or servers rewrite an address with this name, so that it would reach another key or folder. */
export function isRewritten(name: string): boolean {
  return /(^|\/)\.{1,2}(\/|$)|^\/|\/\//.test(name);
}

export function keyPath(key: string): string {
  return `/v1/kv/${escapedPath(key)}`;
}

/** The folder that contains a key or folder; empty for the root. */
export function folderOf(name: string): string {
  return name.replace(/[^/]*\/?$/, '');
}

/** A text as the editor has it, with `\n` for every line ending. */
export function withPlainEndings(text: string): string {
  return text.replaceAll(/\r\n?/g, '\n');
}

export const formats = ['Text', 'JSON', 'YAML'] as const;
export type Format = (typeof formats)[number];

/** Guesses from the key's name, or else from how the value begins. `[section]` and `{{ template }}` are text. */
export function formatOf(key: string, text: string): Format {
  if (/\.json$/i.test(key)) return 'JSON';
  if (/\.ya?ml$/i.test(key)) return 'YAML';
  if (/^\s*(\{(?![{%])|\[\s*([[\]{"\d]|$))/.test(text)) return 'JSON';
  const first = text.split('\n', 200).find((line) => !/^\s*(#|$)/.test(line)) ?? '';
  return /^(---|[\w.-]+:)(\s|$)/.test(first) ? 'YAML' : 'Text';
}
