import { count, percent, plural, shownKey } from '../../../compat/text/format.ts';
import { clientText } from '../client-text.ts';
import type { Immutable } from '../model-values.ts';
import type { Report } from '../model.ts';
import type { UsageSummary } from './usage-model.ts';

/** The suggested zones, and the clients and prefixes that need thought. Each list has `shownMax` lines at most. */
export function usageLines(usage: Immutable<UsageSummary>, shownMax: number): readonly string[] {
  const { writes, zones, localShare, shared, tied, affected } = usage;
  const since = `since ${usage.since.slice(0, 16).replace('T', ' ')} UTC`;
  const list = (title: string, lines: readonly string[]): readonly string[] =>
    lines.length === 0
      ? []
      : [
          title,
          ...lines.slice(0, shownMax).map((line) => `  ${line}`),
          ...(lines.length > shownMax ? [`  and ${count(lines.length - shownMax)} more`] : []),
        ];
  return [
    writes === 0
      ? `No client has written through the gateways ${since}, so no zones can be suggested.`
      : `With the present zones, ${percent(localShare.present)} of ${plural(writes, 'write')} ${since} would stay in their region.`,
    ...list(
      `With these zones it would be ${percent(localShare.suggested)} ("grapevine migrate zones -apply" delegates them):`,
      zones.map(
        ({ prefix, owner, region }) =>
          `${prefixText(prefix)} to ${owner === region ? `the group ${owner}` : `${owner} (${region})`}`,
      ),
    ),
    ...list(
      'Written from several regions:',
      shared.map(
        (each) =>
          `${prefixText(each.prefix)}: ${each.writes.map((of) => `${count(of.writes)} from ${of.region}`).join(', ')}`,
      ),
    ),
    ...list(
      'Written together, so they need one owner:',
      tied.map((group) => group.map(prefixText).join(', ')),
    ),
    ...list(
      'Clients that rely on something that will change:',
      affected.map((each) => `${clientText(each)}, under ${prefixText(each.prefix)}, ${each.text}`),
    ),
    ...usage.notes,
  ];
}

/** What a report says of usage: nothing, unless there is something to act on. */
export function usageInReport({ usage }: Report, shownMax: number): readonly string[] {
  return usage === undefined || usage.zones.length + usage.affected.length === 0
    ? []
    : usageLines(usage, shownMax);
}

export function prefixText(prefix: string): string {
  return prefix === '' ? '(top level)' : shownKey(prefix);
}
