import type { Command } from 'commander';
import type { GroupRow } from '../../compat/fleet/fleet-json.ts';
import type { Api } from '../../compat/client/api.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { during } from '../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import { wholeStep } from '../../compat/client/interrupt.ts';
import { jsonFlag, withGateway, type JsonFlag } from './fleet-client.ts';
import { groupWarnings, renderGroups } from './render-groups.ts';
import { zoneName } from '../../compat/routes/grapevine/status-problems.ts';
import { delegate, ownerName, readZones, untilServed } from './zone.ts';

interface CreateFlags extends ClientFlags, JsonFlag {
  readonly name?: string;
  readonly region?: string;
  readonly keepOwners?: boolean;
}

/** `grapevine group list|create|resize|dissolve`. */
export function registerGroup(program: Command): void {
  const group = program
    .command('group')
    .summary('Show and change the groups of servers that fail over')
    .description(
      'A group is three or five servers of one region that own zones together. One of them leads. A write is on\n' +
        'the disks of a majority before it is acknowledged, so another server takes over within seconds when the\n' +
        'leader fails. Without a majority the zones of the group accept no writes.',
    )
    .usage('<command> [flags]');
  registerList(group);
  registerCreate(group);
  registerResize(group);
  registerDissolve(group);
}

function registerList(group: Command): void {
  addClientFlags(
    group
      .command('list')
      .summary('List the groups, their leaders, and how many failures they tolerate')
      .description('Lists the groups as one gateway knows them.')
      .addOption(jsonFlag()),
  ).action(async (flags: ClientFlags & JsonFlag) => {
    process.exitCode = await withGateway(flags, 'Error listing groups', async (api) => {
      if (flags.json === true) return api.ownText('/v1/grapevine/groups');
      const groups = await api.own<readonly GroupRow[]>('GET', '/v1/grapevine/groups');
      return groups.length === 0 ? 'No groups. `grapevine group create` makes one.' : withWarnings(groups);
    });
  });
}

function registerCreate(group: Command): void {
  addClientFlags(
    group
      .command('create')
      .summary('Make a group of three or five servers of one region')
      .description(
        'Makes a group, and gives it the zones that its servers own. No write is lost. All gateways must be upgraded\n' +
          'first, and none can go back to a release without groups afterwards. Sessions that exist stay with the\n' +
          'gateways that created them; new ones belong to the group.',
      )
      .argument('[servers...]', 'node names. Default: chosen from the region')
      .addOption(textFlag('name', 'name', 'Name of the group. Default: that of its region.'))
      .addOption(textFlag('region', 'region', 'Where to choose servers. Default: that of the gateway asked.'))
      .addOption(boolFlag('keep-owners', 'Move no zone. Use `zone delegate PREFIX GROUP` later.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine group create
  $ grapevine group create -name=eu gw-eu-1 gw-eu-2 gw-eu-3`,
    )
    .action(async (servers: readonly string[], flags: CreateFlags) => {
      process.exitCode = await withGateway(flags, 'Error creating the group', (api) =>
        // A second run would be refused, so a signal must not leave the group without its zones.
        wholeStep(() => create(api, servers, flags)),
      );
    });
}

async function create(api: Api, servers: readonly string[], flags: CreateFlags): Promise<string> {
  const request = { Name: flags.name ?? '', Region: flags.region ?? '', Servers: servers };
  const group = await api.own<GroupRow>('PUT', '/v1/grapevine/groups/create', request);
  const zones = flags.keepOwners === true ? [] : await readZones(api);
  const lines: string[] = [];
  for (const zone of zones.filter(({ OwnerID }) => group.Servers.some(({ ID }) => ID === OwnerID))) {
    const failed = `the group ${group.Name} exists, but repeat \`grapevine zone delegate\` for ${zoneName(zone)}`;
    const moved = delegate(api, zone.Prefix, `group ${group.Name}`, { externalNodes: zone.ExternalNodes });
    lines.push(await during(failed, moved));
  }
  if (flags.json === true) return JSON.stringify(group, null, 2);
  if (lines.length === 0)
    lines.push(`It owns no zone yet: \`grapevine zone delegate PREFIX ${group.Name}\`.`);
  return [withWarnings([group]), '', ...lines].join('\n');
}

function registerResize(group: Command): void {
  addClientFlags(
    group
      .command('resize')
      .summary('Change a group from three servers to five, or back')
      .description(
        'Spare servers of its region get the new seats. Servers that lose their seats go on as spares.',
      )
      .argument('<group>', 'name of the group')
      .argument('<size>', '3 or 5')
      .addOption(jsonFlag()),
  ).action(async (name: string, size: string, flags: ClientFlags & JsonFlag) => {
    process.exitCode = await withGateway(flags, 'Error resizing the group', async (api) => {
      await api.own('PUT', `/v1/grapevine/groups/resize?${new URLSearchParams({ name, size }).toString()}`);
      return flags.json === true
        ? 'true'
        : `The group ${name} is changing to ${size} servers: see \`grapevine group list\`.`;
    });
  });
}

function registerDissolve(group: Command): void {
  addClientFlags(
    group
      .command('dissolve')
      .summary('Give the zones and sessions of a group to one gateway')
      .description(
        'Ends a group. No write, session or lock is lost, but the zones have no standby afterwards. The group must\n' +
          'have a majority; else take its zones over first (`grapevine zone takeover`).',
      )
      .argument('<group>', 'name of the group')
      .argument('<gateway>', 'node name of the new owner')
      .addOption(jsonFlag()),
  ).action(async (name: string, gateway: string, flags: ClientFlags & JsonFlag) => {
    process.exitCode = await withGateway(flags, 'Error dissolving the group', async (api) => {
      const zones = (await readZones(api)).filter((zone) => ownerName(zone) === `group ${name}`);
      await api.own('PUT', '/v1/grapevine/groups/dissolve', { Name: name, Gateway: gateway });
      for (const zone of zones) {
        const served = untilServed(api, { ...zone, Term: zone.Term + 1 }, gateway);
        await during(`the group is dissolved, but ${zoneName(zone)} is not ready`, served);
      }
      if (flags.json === true) return 'true';
      return `The group ${name} is dissolved. ${gateway} has its zones and sessions.`;
    });
  });
}

function withWarnings(groups: readonly GroupRow[]): string {
  return [renderGroups(groups), ...groups.flatMap(groupWarnings).map((text) => `Note: ${text}.`)].join('\n');
}
