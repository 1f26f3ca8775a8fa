import { columns, printable } from '../../compat/text/table.ts';
import { datacenterCells, datacenterTitles } from '../../migration/datacenter-cells.ts';
import type { StatusBody } from '../../migration/status.ts';

/** The table of a federation in `migrate status`. Nothing for a single datacenter. */
export function datacenterLines({ datacenters = [] }: StatusBody): readonly string[] {
  if (datacenters.length === 0) return [];
  const rows = datacenters.map((row) => datacenterCells(row).map(printable));
  return ['', columns([[...datacenterTitles], ...rows])];
}
