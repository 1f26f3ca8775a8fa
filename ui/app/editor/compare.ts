import { Chunk, diff } from '@codemirror/merge';
import { Text } from '@codemirror/state';

const ending = /\r\n?|\n/g;
/** Texts that differ in more characters, or take more milliseconds, are compared roughly, so that the page stays responsive. */
const effort = { scanLimit: 5000, timeout: 200 };

/**
 * The editor turns every line ending into `\n`. This gives each ending that was not edited its original bytes back. A new line
 * ends as the first line of the original does.
 */
export function withLineEndingsOf(original: string, edited: string): string {
  const endings = original.match(ending) ?? [];
  const usual = endings[0] ?? '\n';
  if (endings.every((each) => each === usual)) return edited.replaceAll('\n', usual);
  const plain = original.replaceAll(ending, '\n');
  let [result, at, line] = ['', 0, 0];
  const restored = (from: number, to?: number): string =>
    plain.slice(from, to).replaceAll('\n', () => endings[line++] ?? usual);
  for (const { fromA, toA, fromB, toB } of diff(plain, edited, effort)) {
    result += restored(at, fromA) + edited.slice(fromB, toB).replaceAll('\n', usual);
    line += plain.slice(fromA, toA).split('\n').length - 1;
    at = toA;
  }
  return result + restored(at);
}

/** Adjacent lines that differ, and the unchanged line on either side. */
export interface Hunk {
  /** Of the first line that differs, in the new text. */
  readonly line: number;
  readonly above: readonly string[];
  readonly removed: readonly string[];
  readonly added: readonly string[];
  readonly below: readonly string[];
}

export function hunksOf(before: string, after: string): readonly Hunk[] {
  const [a, b] = [Text.of(before.split(ending)), Text.of(after.split(ending))];
  const lines = (text: Text, from: number, to: number): readonly string[] =>
    from === to ? [] : text.sliceString(from, to - 1).split('\n');
  const around = (line: number): readonly string[] =>
    line >= 1 && line <= b.lines ? [b.line(line).text] : [];
  return Chunk.build(a, b, effort).map(({ fromA, toA, fromB, toB }) => {
    const line = b.lineAt(Math.min(fromB, b.length)).number;
    const added = lines(b, fromB, toB);
    return {
      line,
      above: around(line - 1),
      removed: lines(a, fromA, toA),
      added,
      below: around(line + added.length),
    };
  });
}
