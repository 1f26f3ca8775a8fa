import { shellWord } from '../../compat/text/format.ts';
import type { Site as Place } from '../assess/model.ts';
import type { Fields } from '../consul/rules/settings-table.ts';
import type { Site } from '../swap/server/site.ts';

/** What both ways of a migration are written from. */
export interface Basis {
  readonly site: Site;
  /** Where hosts are that have none of Consul's servers near them. */
  readonly farPlaces: readonly Place[];
  readonly datacenter: string;
  /** The settings of the agent that was asked. */
  readonly fields: Fields;
  readonly directory: string;
  readonly gossipKey: string;
  /** '': Consul has no ACLs. */
  readonly token: string;
}

export interface Way {
  /** The lines of each file, by its path. */
  readonly files: ReadonlyMap<string, readonly string[]>;
  readonly steps: readonly Step[];
  /** Sentences without their full stop. */
  readonly warnings?: readonly string[];
}

export interface Step {
  readonly text: string;
  readonly commands: readonly string[];
  /** Set in a federation, for a step in one datacenter. */
  readonly datacenter?: string;
}

const hostsShown = 10;

export const asRoot = (address: string, command: string): string =>
  `ssh ${shellWord(address)} sudo ${command}`;

export const hclList = (items: readonly string[]): string =>
  `[${items.map((each) => JSON.stringify(each)).join(', ')}]`;

/** Only root may read the copy, until the agent's unit gives it to the group of Consul's unit. */
export function ownFileCommand(address: string, from: string): string {
  return asRoot(address, `install -D -m 600 /dev/stdin /etc/grapevine-agent.hcl < ${shellWord(from)}`);
}

/** Copies a file that only root and this group may read. */
export function installCommand(address: string, group: string, from: string, to: string): string {
  return asRoot(address, `install -D -m 640 -g ${group} /dev/stdin ${to} < ${shellWord(from)}`);
}

/** The swap of the hosts. `grapevine`: makes a command for the gateways. */
export function hostSteps(
  { hosts }: Site,
  grapevine: (words: string) => string,
  prepare: (address: string) => readonly string[] = () => [],
): readonly Step[] {
  const more =
    hosts.length > hostsShown
      ? ` These are ${hostsShown} of ${hosts.length}; deploy/ansible/swap.yml swaps all.`
      : '';
  const ofHosts = [
    {
      text: 'Copy the data, and let the gateways serve reads.',
      commands: [grapevine('migrate run -to local-reads')],
    },
    {
      text: `Swap the hosts, in any order. They keep their names and locks.${more}`,
      commands: hosts
        .slice(0, hostsShown)
        .flatMap(({ address }) => [...prepare(address), asRoot(address, 'systemctl start grapevine-agent')]),
    },
  ];
  return hosts.length > 0 ? ofHosts : [];
}

export function cutoverStep(grapevine: (words: string) => string): Step {
  return {
    text: 'Compare both sides for 30 minutes, and cut over. It asks first, and "grapevine migrate run -to local-reads" rolls back.',
    commands: [grapevine('migrate run -to cutover -evidence 30m')],
  };
}

/** The last step of a fleet with several regions. */
export function zonesStep(grapevine: (words: string) => string): Step {
  return {
    text:
      'Give keys and locks to the regions that use them. Sessions follow by themselves. A host then reads the keys of other regions ' +
      'from a copy, which lags by about the delay between them, and ?consistent covers the catalog of its own region only. ' +
      'The status says what a cut would still cost each region.',
    commands: [grapevine('migrate zones -apply'), grapevine('status')],
  };
}
