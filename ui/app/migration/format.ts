import { duration as durationText } from '../../../compat/text/format.ts';
import { visible } from '../parts/text.ts';

// Numbers and times as text. `null` stands for a number that is not known.

const numbers = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });

export function count(value: number | null): string {
  return value === null ? 'not known' : numbers.format(value);
}

export function duration(ms: number | null): string {
  return ms === null ? 'not known' : durationText(ms);
}

/** How long ago that was, without the smallest unit. */
export function ago(ms: number): string {
  return `${duration(Math.max(0, Date.now() - ms)).replace(/ \d+ (s|min)$/, '')} ago`;
}

export function rate(perSecond: number | null): string {
  if (perSecond === null) return 'not known';
  // The rate is a running mean, which never quite reaches zero.
  if (perSecond < 0.05) return '0 /s';
  return `${perSecond < 9.95 ? perSecond.toFixed(1) : numbers.format(perSecond)} /s`;
}

export function bytes(value: number): string {
  if (value < 1024) return `${value} B`;
  if (value < 1024 * 1024) return `${(value / 1024).toFixed(1)} KiB`;
  if (value < 1024 ** 3) return `${(value / 1024 / 1024).toFixed(1)} MiB`;
  return `${(value / 1024 ** 3).toFixed(2)} GiB`;
}

export function moment(ms: number): string {
  return new Date(ms)
    .toISOString()
    .replace('T', ' ')
    .replace(/\.\d+Z$/, ' UTC');
}

/** The name of a rule, by the keys that it is about. */
/** `hasOthers`: it stands in a list with the rules of prefixes. */
export function ruleName(
  { kind, prefix }: { readonly kind: string; readonly prefix: string },
  hasOthers = false,
): string {
  if (kind === 'catalog') return 'the catalog';
  return prefix === '' ? `all ${hasOthers ? 'other ' : ''}keys` : visible(prefix);
}
