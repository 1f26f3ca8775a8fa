import { endOfString } from './go-json.ts';

// Go decodes a repeated field into the value that it has already: objects are merged, and `null` leaves a string as it is.
// `JSON.parse` keeps only the last value, so `{"ServiceID":"web","ServiceID":null}` would name no service.

const colonAndNext = /\s*:\s*(.)/y;

/** The fields of one object so far. */
interface Seen {
  readonly names: Set<string>;
  /** By name in lower case. */
  readonly lastSpellings: Map<string, string>;
}

/** The first field that is repeated in a way that Go reads differently. `text` begins with a valid JSON value. */
export function ambiguousField(text: string): string | undefined {
  const open: (Seen | undefined)[] = [];
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '{' || char === '[') open.push(undefined);
    else if (char === '}' || char === ']') open.pop();
    else if (char === '"' && open.length > 0) {
      const start = at;
      at = endOfString(text, start);
      colonAndNext.lastIndex = at + 1;
      const next = colonAndNext.exec(text)?.[1];
      if (next === undefined) continue;
      const name = JSON.parse(text.slice(start, at + 1)) as string;
      const seen = (open[open.length - 1] ??= { names: new Set(), lastSpellings: new Map() });
      const last = seen.lastSpellings.get(name.toLowerCase());
      if (last !== undefined && next === '{') return name;
      // After another spelling, the repeated one would keep its first place, and so lose.
      if (seen.names.has(name) && (next === 'n' || last !== name)) return name;
      seen.names.add(name);
      seen.lastSpellings.set(name.toLowerCase(), name);
    }
    if (open.length === 0 && char?.trim() !== '') break;
  }
  return undefined;
}
