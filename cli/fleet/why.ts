import type { Command } from 'commander';
import type { OriginRow, ZoneRow } from '../../compat/fleet/fleet-json.ts';
import { duration } from '../../compat/text/format.ts';
import { jsonFlag, withGateway, type JsonFlag } from './fleet-client.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { gapText } from './render-status.ts';
import { ago, count, printable } from '../../compat/text/table.ts';
import { zoneName } from '../../compat/routes/grapevine/status-problems.ts';
import { causeText, ownerName } from './zone.ts';
import { textFlag } from '../../compat/client/flags.ts';
import { checksText } from '../incident/checks-text.ts';

/** `/v1/grapevine/why/kv/:key`. */
export interface Why {
  readonly Key: string;
  readonly Exists: boolean;
  readonly Deleted: boolean;
  readonly Bytes: number | null;
  readonly Session: string;
  readonly ModifyIndex: number | null;
  readonly Version: { readonly Term: number; readonly Written: string | null; readonly Stamp: number } | null;
  readonly Writer: {
    readonly Node: string;
    readonly NodeID: string;
    readonly Region: string;
    readonly Origin: string;
    readonly Seq: number;
  } | null;
  readonly Zone: ZoneRow | null;
  /** The phase of its migration, if there is one. */
  readonly Phase?: string;
  readonly DecidedBySource?: boolean;
  readonly KnownLeader: boolean;
  readonly LastContactMs: number;
  readonly OwnerLogs: readonly OriginRow[];
  readonly Behind: readonly OriginRow[];
}

type WhyFlags = ClientFlags & JsonFlag & { readonly service?: string; readonly node?: string };

export function registerWhy(program: Command): void {
  addClientFlags(
    program
      .command('why')
      .summary('Show who owns a key and how fresh it is, or since when a check fails')
      .description(
        'Shows for a key, as one gateway sees it: who wrote it and when, which gateway owns it and why, how fresh this\n' +
          "gateway's replica is, and what it is known to lack. For a service or a node, it shows the last changes of its checks.",
      )
      .argument('[key]', 'key of the KV store')
      .addOption(
        textFlag('service', 'name', 'In place of a key: the checks of this service and of its nodes.'),
      )
      .addOption(textFlag('node', 'name', 'In place of a key: the checks of this node.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine why -service=web
  $ grapevine why eu/config/limits -http-addr=gw-tokyo:8500`,
    )
    .action(async (key: string | undefined, flags: WhyFlags, command: Command) => {
      const named = Object.entries({ kv: key, service: flags.service, node: flags.node }).filter(
        ([, each]) => each !== undefined,
      );
      const [[of, name = ''] = []] = named;
      if (named.length !== 1) command.error('name one key, -service or -node');
      const path = `/v1/grapevine/why/${of}/${name.split('/').map(encodeURIComponent).join('/')}`;
      process.exitCode = await withGateway(
        flags,
        `Error explaining the ${of === 'kv' ? 'key' : of}`,
        async (api) => {
          if (flags.json === true) return api.ownText(path);
          if (of !== 'kv') return checksText(name, await api.own('GET', path), Date.now());
          return renderWhy(await api.own<Why>('GET', path), Date.now());
        },
      );
    });
}

export function renderWhy(why: Why, nowMs: number): string {
  return [
    `${printable(why.Key)}: ${contents(why)}`,
    `  written   ${written(why, nowMs)}`,
    `  decided   ${decided(why, nowMs)}`,
    `  fresh     ${fresh(why)}`,
    `  missing   ${missing(why)}`,
  ].join('\n');
}

function contents({ Exists, Deleted, Bytes, Session, ModifyIndex }: Why): string {
  if (!Exists) return Deleted ? `deleted, ModifyIndex ${ModifyIndex}` : 'not found at this gateway';
  const locked = Session === '' ? '' : `, locked by session ${Session}`;
  return `${count(Bytes ?? 0, 'byte')}, ModifyIndex ${ModifyIndex}${locked}`;
}

function written({ Version, Writer }: Why, nowMs: number): string {
  if (Version === null || Writer === null) return 'by an unknown gateway';
  const name = Writer.Node || Writer.NodeID || 'a gateway that is not known any more';
  const by = Writer.Region === '' ? name : `${name} (${Writer.Region})`;
  const log = `entry ${Writer.Seq} of its log, term ${Version.Term}`;
  if (Version.Written === null) return `by Consul, at its index ${Version.Stamp}; relayed by ${by}`;
  return `${Version.Written} (${ago(Version.Written, nowMs)}) by ${by}: ${log}`;
}

function decided({ Zone: zone, DecidedBySource, Phase }: Why, nowMs: number): string {
  if (DecidedBySource === true) {
    const owner =
      zone === null ? '' : `; from the cutover on by ${ownerName(zone)}, who owns ${zoneName(zone)}`;
    return `by Consul: its migration is in phase ${Phase ?? ''}${owner}`;
  }
  if (zone === null) return 'by nobody: this datacenter was not founded, or this gateway has not joined it';
  const since = ago(zone.Since, nowMs);
  const regionText = zone.Region === '' ? '' : ` (${zone.Region})`;
  const state = zone.Problem === '' ? 'it can be reached' : zone.Problem;
  return (
    `by ${ownerName(zone)}${regionText}, who owns ${zoneName(zone)} since term ${zone.Term}` +
    `${since === '' ? '' : `, ${since}`} (${causeText(zone)}); ${state}`
  );
}

/** More than this stands for "never" in LastContact. */
const neverMs = 30 * 86_400_000;

function fresh({ KnownLeader, LastContactMs, Zone: zone, DecidedBySource, Phase }: Why): string {
  if (DecidedBySource === true) {
    return Phase === 'passthrough'
      ? 'not replicated: nothing is copied in this phase, and requests go to Consul'
      : 'as far as it was replicated: "grapevine migrate status" shows the lag';
  }
  const owner = zone === null ? 'the owner' : ownerName(zone);
  const leader = KnownLeader ? '' : '; the owner cannot be asked now';
  if (LastContactMs >= neverMs) return `not proved since this gateway started${leader}`;
  if (LastContactMs === 0 && KnownLeader) return 'current: this gateway owns it';
  return `this gateway has all that ${owner} had written up to ${duration(LastContactMs)} ago${leader}`;
}

function missing({ OwnerLogs, Behind }: Why): string {
  const ofOwner = OwnerLogs.filter(({ Missing }) => Missing > 0);
  if (ofOwner.length > 0) {
    return ofOwner
      .map(
        (log) =>
          `${count(log.Missing, 'entry', 'entries')} of ${log.Node || log.NodeID} (${gapText(log)}): this key may be among them`,
      )
      .join('; ');
  }
  return Behind.length === 0
    ? 'nothing that is known'
    : `nothing of the owner; entries of ${count(Behind.length, 'other gateway')}`;
}
