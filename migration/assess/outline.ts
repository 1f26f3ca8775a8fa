import { swapOrderText } from '../swap/swap-order.ts';
import { msText } from '../report/number-text.ts';
import { bytes, count, duration, plural, shellWord } from '../../compat/text/format.ts';
import { commitMs, siteMs } from '../consul/cluster/distances.ts';
import type { Assessment, PrefixUse, Suitability } from './model.ts';

// An assessment in words. The text and the page are two layouts of this one outline.

export interface Section {
  readonly id: string;
  readonly title: string;
  readonly lines: readonly string[];
  readonly table?: Table;
  /** Lines to paste, which are shown unchanged. */
  readonly code?: readonly string[];
  /** How to read the table. */
  readonly note?: string;
}

export interface Table {
  readonly columns: readonly { readonly head: string; readonly isNumber?: boolean }[];
  readonly rows: readonly (readonly string[])[];
  /** Rows that even the JSON does not have. */
  readonly omitted?: number;
}

export const headlines: Readonly<Record<Suitability['answer'], string>> = {
  yes: 'Grapevine suits this cluster.',
  'little-gain': 'Grapevine would work, but this cluster would gain little.',
  no: 'Grapevine does not suit this cluster as it is.',
  unknown: 'Too little was seen to say whether Grapevine suits this cluster.',
};

export function consulText({ consul: { address, datacenter, version, acl } }: Assessment): string {
  const acls = acl === 'off' ? 'no ACLs' : `ACLs that ${acl} by default`;
  return `Consul ${version || '(version not seen)'} at ${address}, datacenter ${datacenter}, ${acls}`;
}

/** Sections with nothing to say are left out. */
export function outline(found: Assessment): readonly Section[] {
  const sections: readonly Section[] = [
    { id: 'not-seen', title: 'What the token could not see', lines: found.notSeen },
    moves(found),
    { id: 'left-behind', title: 'What would be left behind', lines: found.leftBehind },
    writes(found),
    prefixes(found),
    locks(found),
    {
      id: 'settings',
      title: 'Settings for the gateways',
      lines:
        found.settings.length === 0
          ? []
          : ["Consul's servers depart from the defaults. Add this to the configuration of every gateway:"],
      code: found.settings,
    },
    {
      id: 'needs',
      title: 'Before the steps',
      lines: found.needs.map(({ phase, what }) => `${phase}: ${what}`),
    },
    { id: 'next', title: 'What to do next', lines: [next(found)] },
  ];
  return sections.filter(({ lines, table }) => lines.length > 0 || (table?.rows.length ?? 0) > 0);
}

const numbers = (...heads: readonly string[]): Table['columns'] =>
  heads.map((head) => ({ head, isNumber: true }));

function moves({ moves: moved, consul }: Assessment): Section {
  const lines = [
    `${plural(moved.keys, 'key')} (${bytes(moved.bytes)}). Their initial copy takes about ${duration(Math.max(1000, moved.initialCopyMs))}.`,
    ...(moved.reads ?? []),
    `${plural(moved.services, 'service')} on ${plural(moved.nodes, 'node')}, ${plural(moved.sessions, 'session')}, ` +
      `${plural(moved.preparedQueries, 'prepared query', 'prepared queries')}.`,
    ...(consul.acl === 'off'
      ? []
      : ['Tokens, policies and roles, as the last step. Clients keep their tokens.']),
  ];
  return { id: 'moves', title: 'What would move', lines };
}

function writes({ distances: { leader, servers, quorumMs, sites, datacenters } }: Assessment): Section {
  const followers = servers
    .filter(({ node }) => node !== leader)
    .map(({ node, toLeaderMs }) => `${node} ${toLeaderMs === null ? '(no coordinate)' : msText(toLeaderMs)}`);
  const cluster =
    followers.length === 0
      ? `${leader} is the only server.`
      : `The leader is ${leader}. Round trips to the other servers: ${followers.join(', ')}. A majority takes ${msText(quorumMs)}.`;
  const others = datacenters.map(({ name, roundTripMs }) => `${name} ${msText(roundTripMs)}`);
  return {
    id: 'writes',
    title: 'Distances, and the cost of a write',
    lines: [
      leader === null ? 'Not known: no network coordinate of the leader was seen.' : cluster,
      ...(others.length === 0 ? [] : [`Round trips to other datacenters: ${others.join(', ')}.`]),
    ],
    table: {
      columns: [
        { head: 'Site around' },
        ...numbers(
          'Nodes',
          'Servers',
          'To leader',
          'Write now',
          'Then: own keys',
          "Then: leader site's keys",
        ),
      ],
      rows: sites.map((site) => [
        site.around,
        count(site.nodes),
        count(site.servers),
        ...[site.toLeaderMs, site.writeNowMs, site.writeOwnKeyMs, site.writeLeaderSiteKeyMs].map(msText),
      ]),
    },
    note: `Estimates from Consul's network coordinates, plus ${commitMs} ms for a commit. A site is the nodes within ${siteMs} ms of one.`,
  };
}

function prefixes({ prefixes: uses, prefixesOmitted, watchedMs }: Assessment): Section {
  const rate = ({ changes }: PrefixUse): string => {
    if (changes === null) return 'not watched';
    return changes === 0 ? 'none seen' : `${count(Math.max(1, (changes * 60_000) / watchedMs))} or more`;
  };
  return {
    id: 'prefixes',
    title: 'Which prefixes change',
    lines: [],
    table: {
      columns: [{ head: 'Prefix' }, ...numbers('Keys', 'Size', 'Changes a minute')],
      rows: uses.map((use) => [use.prefix || '(no prefix)', count(use.keys), bytes(use.bytes), rate(use)]),
      omitted: prefixesOmitted,
    },
    ...(watchedMs > 0 && {
      note: `The prefixes that were written last were watched for ${duration(watchedMs)}. Changes in quick succession count as one.`,
    }),
  };
}

function locks({ locks: { count: held, some } }: Assessment): Section {
  return {
    id: 'locks',
    title: 'Held locks',
    lines: [held === 0 ? 'None was seen.' : swapOrderText],
    table: {
      columns: ['Key', 'Node', 'Session', 'TTL', 'Swap'].map((head) => ({ head })),
      rows: some.map(({ key, node, sessionName, ttl, endsInSwap }) => [
        key,
        node || '(not seen)',
        sessionName || '-',
        ttl || '-',
        endsInSwap ? 'needs -keep-node' : '-',
      ]),
      omitted: held - some.length,
    },
  };
}

function next({ verdict, consul, notSeen }: Assessment): string {
  const from = `-from=${shellWord(consul.address)}`;
  if (verdict.answer === 'no')
    return 'Keep Consul, or remove what needs it. docs/comparison.md says which store suits which job.';
  if (verdict.answer === 'unknown' && notSeen.some((what) => what.includes('the token lacks `')))
    return `Run \`grapevine assess ${from}\` again with a token that may read everything. \`grapevine help assess\` shows its policy.`;
  return `\`grapevine try ${from}\` shows whether your clients would get the same responses from a gateway.`;
}
