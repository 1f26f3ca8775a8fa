import type { Command } from 'commander';
import type { MemberRow } from '../../compat/fleet/fleet-json.ts';
import { addConsulCommand } from '../consul/command.ts';
import { CommandFailure, during, Misuse } from '../../compat/client/failure.ts';
import { boolFlag } from '../../compat/client/flags.ts';
import type { Api } from '../../compat/client/api.ts';
import { count } from '../../compat/text/table.ts';
import { zoneName } from '../../compat/routes/grapevine/status-problems.ts';
import { readZones } from '../fleet/zone.ts';

export function registerLeave(program: Command): void {
  addConsulCommand<{ readonly force?: boolean }>(program, 'leave', {
    summary: 'Leave the cluster and stop',
    description:
      'Makes a running gateway leave the cluster and stop. The others then drop its node instead of waiting for it; ' +
      'to stop a gateway that will be back, send SIGTERM.\n\n' +
      'Nobody can write to the zones of a gateway that left: delegate them first. The gateway leaves only once another one has all its writes.',
    asks: 'agent',
    flagsAnywhere: true,
    flags: [
      boolFlag('force', 'Leave even if this gateway still owns zones, or has the only copy of a write.'),
    ],
    after: `Example:
  $ grapevine zone delegate eu/ gw-paris && grapevine leave -http-addr=gw-frankfurt:8500`,
    run: async ({ flags, operands, api: open }) => {
      if (operands.length > 0) throw new Misuse(`Error found unexpected args: [${operands.join(' ')}]`);
      const api = open();
      const owned = flags.force === true ? [] : await ownedZones(api).catch(() => []);
      if (owned.length > 0) {
        throw new CommandFailure(
          `Error leaving: this gateway owns ${count(owned.length, 'zone')} that nobody could write to afterwards: ` +
            `${owned.join(', ')}. Delegate them to another gateway (\`grapevine help zone delegate\`), or add -force`,
        );
      }
      await during(
        'Error leaving',
        api.done('PUT', `/v1/agent/leave${flags.force === true ? '?force' : ''}`),
      );
      return { text: 'Graceful leave complete', json: true };
    },
  });
}

/** The zones of the gateway that is asked; none if it is the only gateway. */
async function ownedZones(api: Api): Promise<readonly string[]> {
  const members = await api.own<readonly MemberRow[]>('GET', '/v1/grapevine/members');
  const zones = await readZones(api);
  const self = members.find(({ Self }) => Self);
  const others = members.filter(({ Self, Status }) => !Self && Status === 1);
  if (others.length === 0) return [];
  return zones.filter(({ OwnerID }) => OwnerID === self?.ID).map(zoneName);
}
