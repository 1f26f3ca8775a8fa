import type { Zone } from '../consul.ts';

/** Characters that cannot be seen, or that change the direction of the text around them. */
const hidden = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Text that a client wrote, with such characters written out: it can neither hide anything nor look like something else. */
export function visible(text: string): string {
  return text.replaceAll(hidden, (char) => `\\u{${(char.codePointAt(0) ?? 0).toString(16)}}`);
}

/** As `visible`, but line breaks and tabs stay. */
export function visibleLines(text: string): string {
  return text.replaceAll('\r\n', '\n').replaceAll(/[^\n\t]+/g, visible);
}

export function zoneName({ Prefix, ExternalNodes }: Zone, all: readonly Zone[]): string {
  if (ExternalNodes) return 'External nodes';
  if (Prefix !== '') return visible(Prefix);
  return all.some((zone) => !zone.ExternalNodes && zone.Prefix !== '') ? 'All other keys' : 'All keys';
}
