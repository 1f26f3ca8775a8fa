/** Between columns, as Consul's commands set up Go's tabwriter. */
const gap = 6;

/** Names and values in two columns. */
export function namesAndValues(rows: readonly (readonly [name: string, value: string | Buffer])[]): Buffer {
  const width = Math.max(...rows.map(([name]) => name.length)) + gap;
  return Buffer.concat(
    rows.flatMap(([name, value], i) => [
      Buffer.from(`${i === 0 ? '' : '\n'}${name.padEnd(width)}`),
      Buffer.from(value),
    ]),
  );
}

/** A table of texts. The last cell of a row is not padded, and does not widen its column. */
export function tabbed(rows: readonly (readonly (string | number)[])[]): string {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [i, cell] of row.slice(0, -1).entries())
      widths[i] = Math.max(widths[i] ?? 0, String(cell).length + gap);
  }
  return rows
    .map((row) =>
      row.map((cell, i) => String(cell).padEnd(i === row.length - 1 ? 0 : (widths[i] ?? 0))).join(''),
    )
    .join('\n');
}
