import type { ReportDifference } from './model.ts';

/** A client as people know it: its address or server, the start of its token's accessor id, and the token's description. */
export function clientText({
  accessor,
  address,
  host = address,
  description,
}: ReportDifference['clients'][number]): string {
  if (accessor === '') return host;
  return `${host} (token ${accessor.slice(0, 8)}${description ? ` ${JSON.stringify(description)}` : ''})`;
}
