import type { ReportDifference } from './model.ts';

/** A client as people know it: its address, the start of its token's accessor id, and the token's description. */
export function clientText({ accessor, address, description }: ReportDifference['clients'][number]): string {
  if (accessor === '') return address;
  return `${address} (token ${accessor.slice(0, 8)}${description ? ` ${JSON.stringify(description)}` : ''})`;
}
