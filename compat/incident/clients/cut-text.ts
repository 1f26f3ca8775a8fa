import { count, plural, shownKey, terminalText } from '../../text/format.ts';

// What a cut between regions would cost, as `/v1/grapevine/status?cuts` returns it, and as the command and the UI say it.

/** The place of hosts that have no gateways near them. */
export const farFrom = (region: string): string => `far from ${region}`;
/** For a sentence: `in us`, or `far from eu`. */
export const inPlace = (place: string): string => (place.startsWith(farFrom('')) ? place : `in ${place}`);

export interface Listed<T> {
  readonly Count: number;
  readonly First: readonly T[];
}

/** `Needs` is always a region. */
export interface CutCost {
  /** A region, or `far from eu` for hosts that have no gateways near them. */
  readonly Region: string;
  readonly HasGateways: boolean;
  readonly RootZoneIn: string;
  /** `Attached`: the region of the host's gateway. */
  readonly Hosts: Listed<{
    readonly Node: string;
    readonly Attached: string;
    readonly Why: keyof typeof hostReasons;
  }>;
  /** Held locks whose zone is in another region. */
  readonly Locks: Listed<{ readonly Key: string; readonly Node: string; readonly Needs: string }>;
  /** Sessions whose owner is in another region, with their locks. */
  readonly Sessions: Listed<{
    readonly Node: string;
    readonly Keys: readonly string[];
    readonly Needs: string;
  }>;
  /** `Requests`: writes and consistent reads since the gateways began to count. */
  readonly Prefixes: Listed<{ readonly Prefix: string; readonly Requests: number; readonly Needs: string }>;
  /** Locks of other regions that clients of this one keep reading. */
  readonly Standbys?: Listed<{ readonly Key: string; readonly Needs: string }>;
  readonly ExternalNodes?: Listed<{ readonly Node: string; readonly Needs: string }>;
  /** The addresses of the region's gateways, if the files of its hosts name none of them. */
  readonly NewHostsLack?: readonly string[];
}

export interface Cuts {
  readonly Regions: readonly CutCost[];
  /** Gateways that have not told of their clients, each with the cause. */
  readonly Missed: readonly string[];
}

export const addRegionCommand = 'grapevine migrate init -region NAME=ADDRESS,ADDRESS,ADDRESS';

const shownMax = 5;

export const hostReasons = {
  choosing: 'has not compared all regions yet; if that lasts, it cannot reach their gateways',
  refuge: 'has taken refuge in another region, and returns by itself',
  far: 'has no gateway near it',
};

/** For each region a title, and a line for each thing that would fail. */
export function cutSections({
  Regions,
}: Cuts): readonly { readonly title: string; readonly lines: readonly string[] }[] {
  return Regions.map((cost) => {
    const lines = cost.HasGateways ? regionLines(cost) : farLines(cost);
    const subject = cost.HasGateways
      ? `If ${shownKey(cost.Region)} is cut off`
      : `If the hosts ${terminalText(cost.Region)} are cut off`;
    return { title: lines.length === 0 ? `${subject}, its clients keep working.` : `${subject}:`, lines };
  });
}

export function missedText({ Missed }: Cuts): readonly string[] {
  return Missed.length === 0 ? [] : [`The clients of these gateways are left out: ${Missed.join(', ')}.`];
}

function farLines({ Hosts, Locks }: CutCost): readonly string[] {
  return [
    `All requests of ${plural(Hosts.Count, 'host')} fail: ${names(Hosts, ({ Node }) => shownKey(Node))}.`,
    ...(Locks.Count === 0 ? [] : [`Their locks are lost: ${names(Locks, ({ Key }) => shownKey(Key))}.`]),
    `Give them a region of their own: \`${addRegionCommand}\`.`,
  ];
}

const none = { Count: 0, First: [] };

function regionLines(cost: CutCost): readonly string[] {
  const { Region, RootZoneIn, Hosts, Locks, Sessions, Prefixes } = cost;
  const { Standbys = none, ExternalNodes = none, NewHostsLack = [] } = cost;
  const needing = (text: string, region: string): string => `${text} (needs ${shownKey(region)})`;
  return [
    Hosts.Count > 0 &&
      `${plural(Hosts.Count, 'host')} may use the wrong region: ${names(Hosts, ({ Node, Why }) => `${shownKey(Node)} (${hostReasons[Why]})`)}.`,
    Locks.Count > 0 &&
      `${plural(Locks.Count, 'lock is', 'locks are')} lost: ${names(Locks, ({ Key, Node, Needs }) => needing(`${shownKey(Key)} of ${shownKey(Node)}`, Needs))}.`,
    Standbys.Count > 0 &&
      `No standby in this region can take over ${plural(Standbys.Count, 'lock')}: ${names(Standbys, ({ Key, Needs }) => needing(shownKey(Key), Needs))}.`,
    Prefixes.Count > 0 &&
      `Writes and consistent reads fail below ${names(Prefixes, ({ Prefix, Needs }) => needing(Prefix === '' ? 'the top level' : shownKey(Prefix), Needs))}.`,
    Locks.Count + Standbys.Count + Prefixes.Count > 0 &&
      '`grapevine migrate zones -apply` moves keys to the region that uses them, and says why others stay.',
    Sessions.Count > 0 &&
      `${plural(Sessions.Count, 'session')} cannot be renewed: ${names(Sessions, ({ Node, Keys, Needs }) => needing(`${shownKey(Node)}${Keys.length > 0 ? ` with ${Keys.map(shownKey).join(' and ')}` : ''}`, Needs))}. ` +
        'A session moves by itself once one owner in its region has all of its locks.',
    RootZoneIn !== '' &&
      RootZoneIn !== Region &&
      `ACLs and keys outside all zones cannot be changed: the root zone is in ${shownKey(RootZoneIn)}.`,
    ExternalNodes.Count > 0 &&
      `${plural(ExternalNodes.Count, 'external node')} cannot be changed, and neither can the results of their checks: ${names(ExternalNodes, ({ Node, Needs }) => needing(shownKey(Node), Needs))}.`,
    NewHostsLack.length > 0 &&
      `A new host cannot start, because the files of the hosts name only gateways of other regions. Add ${NewHostsLack.map(shownKey).join(', ')} to their retry_join, or to grapevine.gateways.`,
  ].filter((line) => line !== false);
}

function names<T>({ Count, First }: Listed<T>, text: (item: T) => string): string {
  const shown = First.slice(0, shownMax).map(text).join(', ');
  return Count > shownMax ? `${shown}, and ${count(Count - shownMax)} more` : shown;
}
