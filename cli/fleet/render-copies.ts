import type { CopyRow } from '../../compat/routes/grapevine/sharing-port.ts';
import { duration } from '../../compat/text/format.ts';
import { copyName } from '../../compat/routes/grapevine/status-problems.ts';
import { columns } from '../../compat/text/table.ts';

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
