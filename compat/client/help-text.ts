/**
 * Wraps the paragraphs of a help text at `width`, wherever their sources break lines. Lines that are indented, and those that
 * begin with a label such as `Exit codes:`, keep their beginning.
 */
export function reflow(text: string, width: number): string {
  const lines: string[] = [];
  for (const line of text.split('\n')) {
    const last = lines.at(-1);
    const goesOn = /^\S/.test(line) && !/^[A-Z][\w ]*:/.test(line) && last !== undefined && /^\S/.test(last);
    if (goesOn && !last.endsWith(':')) lines[lines.length - 1] = `${last} ${line}`;
    else lines.push(line);
  }
  return lines.flatMap((line) => (/^\S/.test(line) ? wrap(line, width) : [line])).join('\n');
}

function wrap(paragraph: string, width: number): readonly string[] {
  const lines = [''];
  for (const word of paragraph.split(' ')) {
    const last = lines.at(-1) ?? '';
    if (last !== '' && last.length + 1 + word.length > width) lines.push(word);
    else lines[lines.length - 1] = last === '' ? word : `${last} ${word}`;
  }
  return lines;
}
