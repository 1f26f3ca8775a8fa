import type { DatacenterRow, StatusBody } from '../status.ts';
import type { StepRunner } from './step-runner.ts';
import { shellWord } from '../../compat/text/format.ts';

const howToDelete =
  '"grapevine acl token list" shows its accessor, and "grapevine acl token delete -accessor-id ID" deletes it.';

/** What the operator has to do after `migrate finish`. `hadAcls`: Consul had ACLs, and so a migration token. */
export async function finishAdvice(
  runner: Pick<StepRunner, 'ask'>,
  hadAcls: boolean,
  { gateways }: StatusBody,
): Promise<readonly string[]> {
  const datacenters = await datacenterRows(runner);
  const open = datacenters.filter(({ state }) => state?.isFinished !== true).map(({ name }) => name);
  const needing = datacenters.filter(({ state, problem }) => state?.isFinished !== true || problem !== '');
  const isFederated = datacenters.length > 0;
  const servers = [
    ...gateways.flatMap(({ status }) => status?.parts?.server?.address ?? []),
    ...datacenters.slice(1).flatMap(({ state }) => state?.servers ?? []),
  ];
  return [
    ...(hadAcls ? [tokenAdvice(open, isFederated)] : []),
    ...(isFederated ? [sharingAdvice] : []),
    // A secondary's Consul asks its primary about tokens, and any Consul forwards requests to the others.
    ...(needing.length > 0
      ? keepAdvice(needing)
      : [
          `Consul can be turned off${isFederated ? ' in all datacenters' : ''}.`,
          ...(gateways.some(({ status }) => status?.parts?.server?.container)
            ? [containerAdvice]
            : turnOffAdvice(servers)),
        ]),
  ];
}

function keepAdvice(needing: readonly DatacenterRow[]): readonly string[] {
  const troubled = needing.filter(({ problem }) => problem !== '');
  return [
    `Keep Consul running, since ${needing.map(({ name }) => name).join(', ')} may still need it. It can be turned off once "grapevine migrate finish" has succeeded in all datacenters.`,
    ...troubled.map(({ name, problem }) => `- ${name}: ${problem}`),
    ...(troubled.length > 0
      ? [
          'If such a datacenter is permanently gone, or you give up what its skipped gates named, turn Consul off by hand: ' +
            'docs/datacenters.md, "Migrate a federation", has the command.',
        ]
      : []),
  ];
}

const containerAdvice =
  "Each container now ends its Consul by itself. Keep the new image and the gateway's file. The old image no longer starts on a server's volume.";

/** How to end Consul on swapped servers. */
function turnOffAdvice(addresses: readonly string[]): readonly string[] {
  if (addresses.length === 0) return [];
  return [
    'Do that now: until then it runs the watches of its files, with outdated data. The script finish.sh of "grapevine migrate init" does it.',
    'Or type the command below, which stops Consul and lets consul.service run Grapevine. Do it on one server at a time, and on each host:',
    ...addresses.map((address) => `  ssh ${shellWord(address)} sudo grapevine swap -finish`),
    'Without systemd, end its process by a signal: "consul leave" would reach the gateway. Keep its configuration files, which the gateway reads.',
    'For new machines, let your automation install Grapevine and run "grapevine swap -finish" before it starts consul.service. A new server',
    'also needs /etc/grapevine-agent.hcl.',
  ];
}

/** A datacenter that tells nothing counts as not finished, so a slow one is asked up to three times. */
async function datacenterRows(
  runner: Pick<StepRunner, 'ask'>,
  attempts = 3,
): Promise<readonly DatacenterRow[]> {
  const { datacenters = [] } = await runner.ask<StatusBody>('GET', 'status?datacenters');
  const isKnown = datacenters.every(({ state }) => state !== null);
  return isKnown || attempts === 1 ? datacenters : datacenterRows(runner, attempts - 1);
}

/** The gates of one datacenter ask the others with the migration token. */
function tokenAdvice(open: readonly string[], isFederated: boolean): string {
  if (open.length > 0) {
    return (
      `Keep the migration token: "grapevine migrate finish" needs it in ${open.join(', ')}. Delete it when ` +
      '"grapevine migrate status" shows every datacenter as finished.'
    );
  }
  return (
    `Delete the migration token now: it was imported with all other tokens, and may still write everything. ${howToDelete}` +
    (isFederated ? ' If datacenters have migration tokens of their own, delete each.' : '')
  );
}

const sharingAdvice = [
  'Reads of other datacenters still cross the WAN. To serve their services locally, also while the WAN is down, wait until',
  'all datacenters have finished. Then run the first command in every datacenter, and after that the second:',
  '  grapevine share -services',
  '  grapevine follow -all -services',
  'Clients that ask for neither ?stale nor ?cached need this setting on every gateway, and a restart of one gateway at a time:',
  '  discovery_max_stale = "87600h"',
].join('\n');
