import { duration, terminalText } from './format.ts';

/** Columns as wide as their widest cell, two spaces between. */
export function columns(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, i) => Math.max(...rows.map((row) => (row[i] ?? '').length)));
  return rows
    .map((row) =>
      row.map((cell, i) => (i === row.length - 1 ? cell : cell.padEnd(widths[i] ?? 0))).join('  '),
    )
    .join('\n');
}

/** How long ago an RFC 3339 time was; empty for one before 1971, which stands for no time. */
export function ago(time: string, nowMs: number): string {
  const thenMs = Date.parse(time);
  if (Number.isNaN(thenMs) || thenMs < 365 * 86_400_000) return '';
  return `${duration(Math.max(0, nowMs - thenMs))} ago`;
}

/** `2026-03-01 09:30:00 UTC`. */
export function utcTime(time: string): string {
  return `${new Date(time).toISOString().slice(0, 19).replace('T', ' ')} UTC`;
}

export function roundTrip(ms: number | null): string {
  if (ms === null) return '-';
  return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;
}

/** `1 zone`, `2 zones`. */
export function count(n: number, noun: string, plural = `${noun}s`): string {
  return `${n} ${n === 1 ? noun : plural}`;
}

/** For a name or a reason within a line: it must not control the terminal, nor begin another line. */
export function printable(text: string): string {
  return terminalText(
    text.replaceAll(/\p{Cc}/gu, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`),
  );
}
