import { useMemo } from 'preact/hooks';
import { visible } from '../parts/text.ts';
import type { Editor } from '../editor/editor.ts';
import { plural } from '../../../compat/text/format.ts';

/** A browser lays out this many lines of a hunk, and this many hunks, without a pause. */
const shownMax = 200;

const marked = (mark: string, lines: readonly string[]): string =>
  [
    ...lines.slice(0, shownMax),
    ...(lines.length > shownMax ? [`… and ${plural(lines.length - shownMax, 'more line')}`] : []),
  ]
    .map((line) => `${mark} ${line.split('\t').map(visible).join('\t')}\n`)
    .join('');

/** The lines in which two values differ. */
export function Difference(props: {
  readonly editor: Editor;
  readonly before: string;
  readonly after: string;
}) {
  const { editor, before, after } = props;
  const hunks = useMemo(() => editor.hunksOf(before, after), [editor, before, after]);
  if (hunks.length === 0) return <p class="hint">Only line endings differ.</p>;
  const shown = hunks.slice(0, shownMax).map(({ line, above, removed, added, below }) => (
    <div key={line}>
      <p class="hint">Line {line}</p>
      <pre class="difference">
        {marked(' ', above)}
        {removed.length > 0 && <del>{marked('-', removed)}</del>}
        {added.length > 0 && <ins>{marked('+', added)}</ins>}
        {marked(' ', below)}
      </pre>
    </div>
  ));
  return (
    <>
      {shown}
      {hunks.length > shownMax && (
        <p class="notice">The values differ in {plural(hunks.length - shownMax, 'more place')}.</p>
      )}
    </>
  );
}
