import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import type { CopyChange, SharingView } from '../../compat/routes/grapevine/sharing.ts';
import type { Api } from '../../compat/client/api.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import { boolFlag, listFlag } from '../../compat/client/flags.ts';
import { count, printable } from '../../compat/text/table.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { jsonFlag, withGateway, type JsonFlag } from './fleet-client.ts';
import { copyName, copyProblems } from '../../compat/routes/grapevine/status-problems.ts';
import { copiesTable } from './render-copies.ts';

interface CommonFlags extends ClientFlags, JsonFlag {
  readonly keys?: readonly string[];
  readonly services?: boolean;
  readonly acl?: boolean;
  readonly stop?: boolean;
}

interface ShareFlags extends CommonFlags {
  readonly service?: readonly string[];
}

interface FollowFlags extends CommonFlags {
  readonly all?: boolean;
  readonly dryRun?: boolean;
  readonly prune?: boolean;
  readonly makeLocal?: boolean;
  readonly detach?: boolean;
}

const path = '/v1/grapevine/sharing';
const pollMs = 100;
/** `follow` gives up waiting when a copy has had a problem for this long. */
const problemMsMax = 10_000;

export function registerShare(program: Command): void {
  addClientFlags(
    program
      .command('share')
      .summary('Let other datacenters copy keys, services or the ACLs')
      .description(
        'Adds to what this datacenter shares with all datacenters of the WAN pool. Nothing is sent until one of them runs\n' +
          '"grapevine follow". Without flags, lists what is shared.',
      )
      .addOption(listFlag('keys', 'prefix', 'Share the keys with this prefix.'))
      .addOption(listFlag('service', 'name', 'Share the instances of this service.'))
      .addOption(boolFlag('services', 'Share all services.'))
      .addOption(boolFlag('acl', 'Share policies, roles and global tokens. Secrets are sent as digests.'))
      .addOption(
        boolFlag('stop', 'Stop sharing these. Followers keep their copies of keys and ACLs, which then age.'),
      )
      .addOption(jsonFlag()),
  )
    .addHelpText('after', '\nExample:\n  $ grapevine share -keys=global/ -service=web -acl')
    .action(async (flags: ShareFlags) => {
      process.exitCode = await withGateway(flags, 'Error sharing', (api) => share(api, flags));
    });
}

async function share(
  api: Api,
  { keys = [], service = [], services, acl, stop, json }: ShareFlags,
): Promise<string> {
  const Services = services === true ? [...service, '*'] : service;
  if (keys.length + Services.length > 0 || acl === true || stop === true) {
    await api.own('PUT', `${path}/share`, { Keys: keys, Services, ACL: acl, Stop: stop });
  }
  if (json === true) return api.ownText(path);
  const { Datacenter, Shares } = await api.own<SharingView>('GET', path);
  const lines = [
    ...(Shares.ACL ? ['ACLs'] : []),
    ...Shares.Keys.map((prefix) => `keys ${printable(prefix)}`),
    ...Shares.Services.map((name) => (name === '*' ? 'all services' : `service ${printable(name)}`)),
  ];
  return lines.length === 0
    ? `${Datacenter} shares nothing.`
    : [`${Datacenter} shares:`, ...lines].join('\n  ');
}

export function registerFollow(program: Command): void {
  addClientFlags(
    program
      .command('follow')
      .summary('Keep a read-only copy of what another datacenter shares')
      .description(
        'Starts copies from another datacenter, their home, and waits until they are complete. Local entries that the home\n' +
          'lacks or has with another value stop the command, and so do held locks. Without arguments, lists the copies with their age.',
      )
      .argument('[datacenter]', 'The home.')
      .addOption(
        listFlag(
          'keys',
          'prefix',
          'Copy the keys with this prefix. They become read-only in this datacenter.',
        ),
      )
      .addOption(boolFlag('all', 'With -services: every other datacenter is a home. You can run it again.'))
      .addOption(boolFlag('services', 'Copy the services that the home shares.'))
      .addOption(boolFlag('acl', "Replace policies, roles and global tokens with the home's."))
      .addOption(boolFlag('dry-run', 'Show what would change, and change nothing.'))
      .addOption(
        boolFlag('prune', 'Delete the entries that the home lacks, and overwrite those that differ.'),
      )
      .addOption(boolFlag('make-local', 'Keep the tokens that the home lacks, as local tokens.'))
      .addOption(boolFlag('detach', 'Do not wait until the copies are complete.'))
      .addOption(
        boolFlag(
          'stop',
          "Stop following these. Copied keys and ACLs stay, and become this datacenter's own.",
        ),
      )
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      '\nExamples:\n  $ grapevine follow dc1 -keys=global/ -services -acl\n  $ grapevine follow -all -services',
    )
    .action(async (home: string | undefined, flags: FollowFlags) => {
      process.exitCode = await withGateway(flags, 'Error following', (api) =>
        flags.all === true ? followAll(api, home, flags) : follow(api, home?.toLowerCase(), flags),
      );
    });
}

async function follow(api: Api, home: string | undefined, flags: FollowFlags): Promise<string> {
  const { keys = [], services, acl, stop, dryRun, prune, makeLocal, detach, json } = flags;
  if (home === undefined && (keys.length > 0 || [services, acl, stop, dryRun].includes(true))) {
    throw new CommandFailure('name the home datacenter, as in "grapevine follow dc1 -acl"');
  }
  if (home !== undefined) {
    const what = { Home: home, Keys: keys, Services: services, ACL: acl };
    const how = { Stop: stop, DryRun: dryRun, Prune: prune, MakeLocal: makeLocal };
    const changes = await api.own<readonly CopyChange[]>('PUT', `${path}/follow`, { ...what, ...how });
    if (dryRun === true || detach === true) {
      const verb = dryRun === true ? 'would' : 'will';
      return json === true
        ? JSON.stringify(changes, null, 4)
        : changes.map((each) => changeText(each, verb)).join('\n');
    }
    await untilComplete(api, home, changes);
  }
  return copiesText(api, flags);
}

/** A datacenter that cannot be followed does not stop the others. The command then fails, and names it. */
async function followAll(api: Api, named: string | undefined, flags: FollowFlags): Promise<string> {
  const { keys = [], services, acl, stop, dryRun, prune, detach, json } = flags;
  if (named !== undefined || services !== true || acl === true || keys.length > 0) {
    throw new CommandFailure(
      'keys and ACLs have one home, so -all is only for "grapevine follow -all -services"',
    );
  }
  const { Datacenter, Copies } = await api.own<SharingView>('GET', path);
  const known =
    stop === true
      ? Copies.filter(({ Of }) => Of === 'services').map(({ Home }) => Home)
      : await api.own<readonly string[]>('GET', '/v1/catalog/datacenters');
  const homes = known.filter((name) => name !== Datacenter).toSorted();
  if (homes.length === 0 && stop !== true)
    throw new CommandFailure(`${Datacenter} knows no other datacenter: join them with "grapevine join -wan"`);
  const waits = dryRun !== true && detach !== true;
  const followOne = async (Home: string): Promise<readonly (CopyChange & { readonly Home: string })[]> => {
    const body = { Home, Services: true, Stop: stop, DryRun: dryRun, Prune: prune };
    const changes = await api.own<readonly CopyChange[]>('PUT', `${path}/follow`, body);
    if (waits) await untilComplete(api, Home, changes);
    return changes.map((change) => ({ ...change, Home }));
  };
  const results = await Promise.allSettled(homes.map(followOne));
  const changes = results.flatMap((each) => (each.status === 'fulfilled' ? each.value : []));
  const verb = dryRun === true ? 'would' : 'will';
  const rows = changes.reduce((sum, { Written }) => sum + Written, 0);
  const planned = [
    ...changes.map((each) => `${each.Home} ${changeText(each, verb)}`),
    `In all: ${count(rows, 'row')}`,
  ];
  const text = waits
    ? await copiesText(api, flags)
    : json === true
      ? JSON.stringify(changes, null, 4)
      : planned.join('\n');
  const failures = results.flatMap((each, at) =>
    each.status === 'rejected' ? `  ${printable(`${homes[at]}: ${errorText(each.reason)}`)}` : [],
  );
  if (failures.length === 0) return text;
  console.log(text);
  const head = `${failures.length} of ${count(homes.length, 'datacenter')} failed. Fix that, and run this command again:`;
  throw new CommandFailure([head, ...failures].join('\n'));
}

async function copiesText(api: Api, { json }: FollowFlags): Promise<string> {
  if (json === true) return api.ownText(path);
  const { Datacenter, Copies } = await api.own<SharingView>('GET', path);
  if (Copies.length === 0) return `${Datacenter} follows nothing.`;
  return [copiesTable(Copies), ...copyProblems(Copies).map((line) => `! ${line}`)].join('\n');
}

function changeText(change: CopyChange, verb: string): string {
  const { Written, Extra, ExtraNames, MadeLocal, Differing, DifferingNames } = change;
  const made = MadeLocal === 0 ? '' : `, make ${count(MadeLocal, 'token')} local`;
  const listed = (label: string, names: readonly string[], all: number): readonly string[] => [
    ...names.map((name) => `${label}: ${printable(name)}`),
    ...(all > names.length ? [`and ${all - names.length} more`] : []),
  ];
  return [
    `${copyName(change)}: ${verb} write ${count(Written, 'row')}${made} and delete ${Extra - MadeLocal}`,
    ...listed('only here', ExtraNames, Extra),
    ...listed('differs', DifferingNames, Differing),
  ].join('\n  ');
}

async function untilComplete(api: Api, home: string, changes: readonly CopyChange[]): Promise<void> {
  const startedMs = performance.now();
  for (let wellMs = startedMs; changes.length > 0; await setTimeout(pollMs)) {
    // In a new secondary the token works only once the copy has brought it.
    const view = await api.own<SharingView>('GET', path).catch((error: Error) => error);
    const open = (view instanceof Error ? [] : view.Copies).filter(
      ({ Home, Of, Prefix, AgeMs }) =>
        Home === home &&
        changes.some((each) => each.Of === Of && each.Prefix === Prefix) &&
        (AgeMs ?? Infinity) > performance.now() - startedMs + problemMsMax,
    );
    if (!(view instanceof Error) && open.length === 0) return;
    const problem =
      view instanceof Error ? view.message : copyProblems(open.filter(({ Problem }) => Problem !== ''))[0];
    if (problem === undefined) wellMs = performance.now();
    if (performance.now() - wellMs > problemMsMax) {
      throw new CommandFailure(`${problem}. The gateways keep trying: see "grapevine follow"`);
    }
  }
}
