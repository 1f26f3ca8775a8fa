import { addRegionCommand, hostReasons, inPlace } from '../../../compat/incident/clients/cut-text.ts';
import {
  count,
  duration,
  percent,
  plural,
  shellWord,
  shownKey,
  terminalText,
} from '../../../compat/text/format.ts';
import { clientText } from '../client-text.ts';
import type { Immutable } from '../model-values.ts';
import type { Report } from '../model.ts';
import type { RemotePrefix, UsageSummary } from './usage-model.ts';

/** The suggested zones, and the clients and prefixes that need thought. Each list has `shownMax` lines at most. */
export function usageLines(usage: Immutable<UsageSummary>, shownMax: number): readonly string[] {
  const { writes, zones, localShare, shared, tied, affected } = usage;
  const since = sinceText(usage);
  const list = (title: string, lines: readonly string[]): readonly string[] =>
    listLines(title, lines, shownMax);
  return [
    writes === 0
      ? `No client has written through the gateways ${since}.`
      : `With the present zones, ${percent(localShare.present)} of ${plural(writes, 'write')} ${since} would stay in their region.`,
    ...list(
      `${writes === 0 ? 'These zones follow held locks' : `With these zones it would be ${percent(localShare.suggested)}`} ("grapevine migrate zones -apply" delegates them):`,
      zones.map(
        ({ prefix, owner, region }) =>
          `${prefixText(prefix)} to ${owner === region ? `the group ${owner}` : `${owner} (${region})`}`,
      ),
    ),
    ...leftLines(usage, shownMax),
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

export function sinceText({ since, observedMs }: Immutable<UsageSummary>): string {
  return `since ${since.slice(0, 16).replace('T', ' ')} UTC${observedMs === undefined ? '' : ` (${duration(observedMs)})`}`;
}

/** The locks and keys that stay in another region, and the hosts that have yet to move. */
export function leftLines(
  { staying = [], remote = [], hosts = [] }: Immutable<UsageSummary>,
  shownMax: number,
): readonly string[] {
  const reasons = new Map(Object.entries(hostReasons));
  const isLock = (prefix: string): boolean => staying.some((lock) => lock.prefix === prefix);
  return [
    ...listLines(
      'These locks stay where they are, with all that their holders write:',
      staying.map(({ prefix, region, users, why }) => {
        const reason =
          why === 'standby'
            ? `it is used from ${users.join(' and ')}, and a standby could not take over if the region of its zone were lost`
            : why === 'unobserved'
              ? 'a gateway has only just started, and may not have seen a standby yet: repeat this command in 30 s'
              : 'a lock at the top level has no folder that could move';
        return `${prefixText(prefix)} ${inPlace(region)}: ${reason}${why === 'standby' ? moveText(remote.find((each) => each.prefix === prefix)) : ''}`;
      }),
      shownMax,
    ),
    ...listLines(
      'These keys are not owned where they are used. A delegation also moves the keys below its prefix:',
      remote
        .filter(({ prefix }) => !isLock(prefix))
        .map(
          (each) =>
            `${prefixText(each.prefix)} ${inPlace(each.region)}, used ${inPlace(each.usedFrom)}: ${remoteReason(each)}${moveText(each)}`,
        ),
      shownMax,
    ),
    ...listLines(
      'Hosts that have yet to move:',
      hosts.map(({ why, count: many, nodes }) => {
        const named =
          nodes.length === 0 ? '' : ` (${nodes.map(shownKey).join(', ')}${many > nodes.length ? ', …' : ''})`;
        return `${plural(many, 'host')}${named}: ${many > 1 ? 'each' : 'it'} ${reasons.get(why) ?? why}${why === 'far' ? `; "${addRegionCommand}" adds a region` : ''}`;
      }),
      shownMax,
    ),
  ];
}

/** A command for more prefixes than this would not be read. */
const namedMax = 8;

function remoteReason({ why, others, usedFrom }: RemotePrefix): string {
  const more =
    others.length > namedMax ? `, and ${count(others.length - namedMax)} more that -json lists` : '';
  const named = others.slice(0, namedMax).map(prefixText).join(', ') + more;
  return {
    'top-level': 'keys without a folder move only with the root zone',
    far: `those hosts have no gateways near them; "${addRegionCommand}" adds a region`,
    tied: `requests write it together with ${named}, and would get 409 with two owners`,
    lock: 'it has a lock that several regions use, and only the region of its zone could take that lock in a cut',
    holder: `its writer also uses the lock in ${named}, which stays, so a standby may need these keys`,
    read: `${usedFrom} only reads it, with ?consistent`,
    shared: 'another region writes it too, or other keys of its folder',
    few: 'it has too few writes for a zone of its own',
  }[why];
}

function moveText(remote: RemotePrefix | undefined): string {
  if (remote?.to === undefined) return '';
  const { prefix, why, others, to, usedFrom } = remote;
  const prefixes = why === 'tied' ? [prefix, ...others] : [prefix];
  const command = (words: string): string => `grapevine zone delegate ${words} ${shellWord(to)}`;
  const text =
    prefixes.length > namedMax + 1
      ? `${command('PREFIX')}, for each of them`
      : prefixes.map((each) => command(shellWord(each))).join(' && ');
  return terminalText(`. To move it to ${usedFrom}: ${text}`);
}

function listLines(title: string, lines: readonly string[], shownMax: number): readonly string[] {
  if (lines.length === 0) return [];
  const more = lines.length > shownMax ? [`and ${count(lines.length - shownMax)} more`] : [];
  return [title, ...[...lines.slice(0, shownMax), ...more].map((line) => `  ${line}`)];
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
