import type { Command } from 'commander';
import { count } from '../../compat/text/table.ts';
import { addConsulCommand, partitionFlag } from '../consul/command.ts';
import { CommandFailure, during, Misuse } from '../../compat/client/failure.ts';
import { printFailure } from '../../compat/client/hints.ts';
import { boolFlag } from '../../compat/client/flags.ts';
import type { Api } from '../../compat/client/api.ts';
import { readZones } from './zone.ts';
import { calledAsConsul } from '../../compat/client/program-name.ts';
import { rejoinsText } from './fleet-client.ts';

export function registerJoin(program: Command): void {
  addConsulCommand<{ readonly wan?: boolean }>(program, 'join', {
    summary: 'Make a gateway join a cluster',
    description:
      'Makes a running gateway join the cluster of the gateways at these addresses. One reachable address is ' +
      'enough. Gateways of different clusters refuse each other.',
    operands: 'ADDRESS...',
    asks: 'agent',
    flagsAnywhere: true,
    flags: [boolFlag('wan', 'Join the gateways of another datacenter.'), partitionFlag()],
    after: `ADDRESS is host or host:port of the gossip of gateways: port 8301, with -wan 8302.

Examples:
  $ grapevine join 10.0.0.1
  $ grapevine join -wan gw-tokyo.example:8302

To join whenever it starts, give a gateway -retry-join instead.
Exit codes: 0 at least one was joined; 1 none was.`,
    run: async ({ flags, operands, api: open }) => {
      if (operands.length === 0) throw new Misuse('At least one address to join must be specified.');
      const api = open();
      const joined: string[] = [];
      for (const address of operands) {
        try {
          const query = flags.wan === true ? { wan: '1' } : {};
          await api.done('PUT', `/v1/agent/join/${encodeURIComponent(address)}`, { query });
          joined.push(address);
        } catch (error) {
          if (!(error instanceof CommandFailure)) throw error;
          printFailure(`Error joining address '${address}': ${error.message}`);
        }
      }
      if (joined.length === 0) throw new CommandFailure('Failed to join any nodes.');
      return {
        text: `Successfully joined cluster by contacting ${joined.length} nodes.`,
        json: { Joined: joined },
      };
    },
  });
}

export function registerForceLeave(program: Command): void {
  addConsulCommand<{ readonly prune?: boolean; readonly wan?: boolean }>(program, 'force-leave', {
    summary: 'Take a gateway that is gone out of the cluster',
    description:
      'Marks a failed member as left: nothing waits for it any more, and its node leaves the catalog. With -prune ' +
      'it is also forgotten, so that nothing is kept for its return. A member that is alive refutes this, and ' +
      'stays. It still owns its zones: give them a new owner with `grapevine zone takeover`.',
    operands: 'NODE',
    asks: 'agent',
    flagsAnywhere: true,
    flags: [
      boolFlag('prune', 'Forget it altogether.'),
      boolFlag('wan', 'A member of the WAN pool, named NODE.DATACENTER.'),
      partitionFlag(),
    ],
    after: 'Example:\n  $ grapevine force-leave gw-frankfurt',
    run: async ({ flags, operands, api: open }) => {
      const [node, ...more] = operands;
      if (node === undefined || more.length > 0) {
        throw new Misuse('A single node name must be specified to force leave.');
      }
      const api = open();
      const query = {
        prune: flags.prune === true ? '' : undefined,
        wan: flags.wan === true ? '1' : undefined,
      };
      await during(
        'Error force leaving',
        api.done('PUT', `/v1/agent/force-leave/${encodeURIComponent(node)}`, { query }),
      );
      if (flags.prune === true && flags.wan !== true && !calledAsConsul()) console.error(rejoinsText);
      const zones = await zonesOf(api, node);
      return { text: zones === 0 ? undefined : stillOwns(node, zones), json: { Node: node, Zones: zones } };
    },
  });
}

/** How many zones the member still owns; 0 where that cannot be known. */
async function zonesOf(api: Api, node: string): Promise<number> {
  const zones = await readZones(api).catch(() => []);
  return zones.filter(({ Owner }) => Owner === node).length;
}

function stillOwns(node: string, zones: number): string {
  return `${node} still owns ${count(zones, 'zone')}, to which nobody can write: see \`grapevine zone list\` and \`grapevine help zone takeover\`.`;
}
