import type { CheckHistoryBody, ShownCheck } from '../../compat/incident/bodies.ts';
import { plural } from '../../compat/text/format.ts';
import { ago, printable, utcTime } from '../../compat/text/table.ts';

const outputCharsMax = 200;

/** What `why -service` and `why -node` print. */
export function checksText(name: string, history: CheckHistoryBody, nowMs: number): string {
  const { Server, LookingSince, FailingSince, Checks, Total, Notes } = history;
  const state = FailingSince === null ? 'all passing' : 'not all passing';
  return [
    Total === 0
      ? `${name}: this gateway has no check of it that the token may read`
      : `${name}: ${plural(Total, 'check')}, ${state}`,
    ...Checks.flatMap((check) => ['', ...linesOf(check, nowMs)]),
    '',
    `${Server} has watched the checks since ${utcTime(LookingSince)}. Those that have passed all the time are not listed.`,
    ...Notes,
  ]
    .map(printable)
    .join('\n');
}

function linesOf(
  { Node, Name, CheckID, ServiceID, Status, Output, Since, Changes }: ShownCheck,
  nowMs: number,
): readonly string[] {
  const subject = ServiceID === '' ? `node ${Node}` : `${ServiceID} on ${Node}`;
  const since = `${utcTime(Since.Time)} (${ago(Since.Time, nowMs)})${Since.OrEarlier ? ' or earlier' : ''}`;
  const line = (time: string, status: string, output: string): string =>
    `  ${time.padEnd(23)}  ${status.padEnd(8)}  ${oneLine(output)}`.trimEnd();
  return [
    `${subject}, check ${JSON.stringify(Name || CheckID)}: ${Status} since ${since}`,
    ...(oneLine(Output) === oneLine(Changes[0]?.Output ?? '') ? [] : [line('now', Status, Output)]),
    ...Changes.map((change) => line(utcTime(change.Time), change.Status ?? 'deregistered', change.Output)),
  ];
}

function oneLine(output: string): string {
  const line = output.trim().replaceAll(/\s+/g, ' ');
  return line.length > outputCharsMax ? `${line.slice(0, outputCharsMax)}…` : line;
}
