import type { CopyRow } from '../../../compat/routes/grapevine/sharing-port.ts';
import { duration } from '../../../compat/cli/terminal/format.ts';
import { columns, count, printable } from '../../../compat/cli/shared/table.ts';

/** An older copy needs attention even if no call has failed: its home writes faster than the budget allows, or nobody copies. */
const ageMsWorrying = 10_000;

export function copyName({ Of, Prefix }: Pick<CopyRow, 'Of' | 'Prefix'>): string {
  return Of === 'keys' ? `keys ${printable(Prefix)}` : Of === 'acl' ? 'ACLs' : 'services';
}

export function copiesTable(copies: readonly CopyRow[]): string {
  if (copies.length === 0) return '';
  const rows = copies.map((copy) => [
    copyName(copy),
    copy.Home,
    copy.AgeMs === null ? 'incomplete' : duration(copy.AgeMs),
    String(copy.Rows),
    `${Math.ceil(copy.Bytes / 1024)} KiB`,
    `${Math.round(copy.BudgetUse * 100)}%`,
  ]);
  return columns([['Copy', 'Home', 'Age', 'Rows', 'Size', 'Budget used'], ...rows]);
}

export function copyProblems(copies: readonly CopyRow[]): readonly string[] {
  return copies.flatMap(({ Home, AgeMs, Problem, Skipped, SkippedExample, ...copy }) => {
    const lines = [
      Problem !== '' && `does not advance: ${printable(Problem)}`,
      Problem === '' &&
        (AgeMs ?? 0) > ageMsWorrying &&
        `is ${duration(AgeMs ?? 0)} old: ${Home} may write faster than the budget allows`,
      Skipped > 0 && `lacks ${count(Skipped, 'invalid row')}, such as ${printable(SkippedExample)}`,
    ];
    return lines.flatMap((line) =>
      line === false ? [] : `the copy of ${copyName(copy)} from ${Home} ${line}`,
    );
  });
}
