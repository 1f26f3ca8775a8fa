import { plural } from '../../compat/text/format.ts';
import { printable } from '../../compat/text/table.ts';
import { seenWritesText } from '../../migration/report/traffic.ts';
import type { StatusBody } from '../../migration/status.ts';
import { clockText, iso } from '../../migration/report/number-text.ts';

const keysShown = 10;

/** Each key with the time of its last such write, the newest first. Empty if there was none. */
export function bypassLines({ gateways }: Pick<StatusBody, 'gateways'>): readonly string[] {
  const told = gateways.flatMap(({ status }) => status?.parts?.bypass ?? []);
  // Every gateway knows what all gateways have found.
  const recent = Math.max(0, ...told.map((each) => each.recent));
  if (recent === 0) return [];
  const writes = told.flatMap(({ some }) => some).toSorted((a, b) => b.atMs - a.atMs);
  const lasts = writes.filter(({ key }, at) => writes.findIndex((each) => each.key === key) === at);
  const unknown = new Set(writes.filter(isOriginUnknown).map(({ key, atMs }) => `${atMs} ${key}`)).size;
  const headings = [
    recent > unknown &&
      `Writes that bypassed the gateways in the last 10 minutes: ${seenWritesText(recent - unknown)}. Point these clients at a gateway.`,
    unknown > 0 &&
      `Writes at Consul whose origin is not known: ${unknown}. A gateway was lost or restarted at that time, and may have made them.`,
  ];
  return [
    '',
    ...headings.filter((line) => line !== false),
    ...lasts.slice(0, keysShown).map((write) => {
      const { key, atMs, deleted } = write;
      const time = clockText(iso(atMs), iso(Date.now()));
      return `  ${time}  ${deleted ? 'deleted' : 'written'}  ${printable(key)}${isOriginUnknown(write) ? '  (origin not known)' : ''}`;
    }),
    ...(lasts.length > keysShown
      ? [`  and ${plural(lasts.length - keysShown, 'more key')} (see -json)`]
      : []),
  ];
}

function isOriginUnknown(write: object): boolean {
  return 'isOriginUnknown' in write && write.isOriginUnknown === true;
}
