import { isUtf8 } from 'node:buffer';
import { structuredPatch } from 'diff';
import type { KeyHistoryBody, KeyVersion, ShownChange } from '../../compat/incident/bodies.ts';
import { authorText, gapTexts } from '../../compat/incident/texts.ts';
import { plural, shellWord } from '../../compat/text/format.ts';
import { columns, printable, utcTime } from '../../compat/text/table.ts';

const [linesMax, lineCharsMax] = [40, 2000];
/** Values that differ in more lines are not compared, which would take minutes. */
const editsMax = 2000;

export function changesOfKeyText(key: string, history: KeyHistoryBody): string {
  const earlier = history.Changes[0]?.Before;
  const operand = `${key.startsWith('-') ? '-- ' : ''}${shellWord(key)}`;
  return [
    ...history.Changes.flatMap((change) => [...linesOf(change), '']),
    ...(history.Changes.length === 0
      ? [`No change of this key is recorded.${key.endsWith('/') ? ' For a prefix, add -recurse.' : ''}`]
      : []),
    ...footer(history),
    ...(earlier && !earlier.Locked
      ? [`To undo the first change in this list: grapevine kv history -restore=${earlier.Version} ${operand}`]
      : []),
  ]
    .map((line) => line.split('\t').map(printable).join('\t'))
    .join('\n');
}

export function changesBelowText(history: KeyHistoryBody): string {
  const rows = history.Changes.map((change) =>
    [
      utcTime(change.Time),
      change.Key,
      String(change.Skipped + 1),
      `${change.Action} ${authorText(change)}${change.GapAfter ? `. ${gapTexts.after}` : ''}`,
    ].map(printable),
  );
  const table =
    rows.length === 0
      ? 'No change is recorded below this prefix.'
      : columns([['Time', 'Key', 'Changes', 'Last change'], ...rows]);
  return [table, '', ...footer(history).map(printable)].join('\n');
}

function footer({ Server, Since, Notes }: KeyHistoryBody): readonly string[] {
  return [`${Server} has the history since ${utcTime(Since)}.`, ...Notes];
}

function linesOf(change: ShownChange): readonly string[] {
  const { Before: before, After: after, Skipped: skipped } = change;
  const version = (each: KeyVersion | null): string =>
    each === null ? 'no value' : `version ${each.Version}`;
  return [
    ...(change.GapAfter ? [gapTexts.after, ''] : []),
    `${utcTime(change.Time)}  ${change.Action} ${authorText(change)}`,
    ...[
      `${version(before)} -> ${version(after)}`,
      ...(before && after && before.Flags !== after.Flags ? [`flags ${before.Flags} -> ${after.Flags}`] : []),
      ...differenceOf(before, after),
      ...(change.GapWithin ? [gapTexts.within] : []),
    ].map((line) => `  ${line}`),
    ...(skipped > 0
      ? ['', `(${plural(skipped, 'change is', 'changes are')} not listed here: raise -limit)`]
      : []),
  ];
}

function differenceOf(before: KeyVersion | null, after: KeyVersion | null): readonly string[] {
  const sizes = `${plural(before?.Bytes ?? 0, 'byte')} -> ${plural(after?.Bytes ?? 0, 'byte')}`;
  if ([before, after].some((each) => each !== null && each.Value === undefined))
    return [`${sizes}; the values are left out of a list of this size`];
  const [from, to] = [textOf(before), textOf(after)];
  if (from === undefined || to === undefined) return [`binary, ${sizes}`];
  const patch = structuredPatch('', '', from, to, '', '', { context: 1, maxEditLength: editsMax });
  if (patch === undefined)
    return [`${sizes}, with too many changed lines to show: -format=json has the values`];
  // Most values have no line break at their end, which is worth a remark only if that has changed.
  const isEndChanged = from !== '' && to !== '' && from.endsWith('\n') !== to.endsWith('\n');
  const lines = patch.hunks
    .flatMap((hunk) => [...(hunk.newStart > 1 ? [`@@ line ${hunk.newStart}`] : []), ...hunk.lines])
    .filter((line) => isEndChanged || !line.startsWith('\\'))
    .map((line) => (line.length > lineCharsMax ? `${line.slice(0, lineCharsMax)}…` : line));
  const more = lines.length - linesMax;
  return [
    ...lines.slice(0, linesMax),
    ...(more > 0 ? [`(${plural(more, 'more line')}: -format=json has the values)`] : []),
  ];
}

/** Undefined: the value is binary. */
function textOf(version: KeyVersion | null): string | undefined {
  const bytes = Buffer.from(version?.Value ?? '', 'base64');
  return isUtf8(bytes) && !bytes.includes(0) ? bytes.toString() : undefined;
}
