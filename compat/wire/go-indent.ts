/**
 * Indents compact JSON text for `?pretty`, as Go's `json.MarshalIndent` with four spaces, and adds a final newline.
 * It works on text, so large numbers and the order of fields are preserved.
 */
export function indentJson(compact: string): string {
  return `${new JsonIndenter().add(compact)}\n`;
}

/** Indents a text part by part. No part may end within a string, or between the brackets of an empty array or object. */
export class JsonIndenter {
  #depth = 0;

  add(compact: string): string {
    const parts: string[] = [];
    let from = 0;
    const breakLine = (): void => void parts.push('\n', '    '.repeat(this.#depth));
    for (let i = 0; i < compact.length; i++) {
      const char = compact[i];
      if (char === '"') {
        i = endOfString(compact, i);
      } else if (char === '{' || char === '[') {
        const close = compact[i + 1];
        if (close === '}' || close === ']') {
          i += 1;
          continue;
        }
        this.#depth += 1;
        parts.push(compact.slice(from, i + 1));
        from = i + 1;
        breakLine();
      } else if (char === ',') {
        parts.push(compact.slice(from, i + 1));
        from = i + 1;
        breakLine();
      } else if (char === ':') {
        parts.push(compact.slice(from, i), ': ');
        from = i + 1;
      } else if (char === '}' || char === ']') {
        this.#depth -= 1;
        parts.push(compact.slice(from, i));
        from = i;
        breakLine();
      }
    }
    parts.push(compact.slice(from));
    return parts.join('');
  }
}

/** Index of the quote that closes the string which opens at `start`. */
function endOfString(text: string, start: number): number {
  for (let i = start + 1; i < text.length; i++) {
    const char = text[i];
    if (char === '\\') i += 1;
    else if (char === '"') return i;
  }
  return text.length;
}
