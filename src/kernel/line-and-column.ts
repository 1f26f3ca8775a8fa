/** Line and column of an offset in a text, such as `3:7`. */
export function lineAndColumn(text: string, at: number): string {
  let line = 1;
  let lineStart = 0;
  for (let i = 0; i < at; i++) {
    if (text.charCodeAt(i) !== 0x0a) continue;
    line += 1;
    lineStart = i + 1;
  }
  return `${line}:${at - lineStart + 1}`;
}
