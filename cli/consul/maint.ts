import type { Command } from 'commander';
import { Misuse, during } from '../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import type { Api } from '../../compat/client/api.ts';
import { addConsulCommand, type Printed } from './command.ts';

interface MaintFlags {
  readonly disable?: boolean;
  readonly enable?: boolean;
  readonly reason?: string;
  readonly service?: string;
}

interface CheckRow {
  readonly Node: string;
  readonly CheckID: string;
  readonly Notes: string;
  readonly ServiceID: string;
}

export function registerMaint(program: Command): void {
  addConsulCommand<MaintFlags>(program, 'maint', {
    summary: 'Take a node or a service out of discovery for a while',
    description:
      'Puts the node of the gateway that is asked, or one of its services, in maintenance: clients that look for\n' +
      'healthy instances do not find it. Without -enable and -disable it lists what is in maintenance.',
    asks: 'agent',
    flags: [
      boolFlag('disable', 'End the maintenance.'),
      boolFlag('enable', 'Begin it.'),
      textFlag('reason', 'text', 'Why; people see it beside the check.'),
      textFlag('service', 'id', 'The service. Default: the whole node.'),
    ],
    after: "Example:\n  $ grapevine maint -enable -service=web -reason='new disk'",
    run: async ({ flags, api }) => {
      const { enable = false, disable = false, reason = '', service = '' } = flags;
      if (enable && disable) throw new Misuse('Only one of -enable or -disable may be provided');
      if (!enable && reason !== '') throw new Misuse('Reason may only be provided with -enable');
      if (!enable && !disable && service !== '') {
        throw new Misuse('Service requires either -enable or -disable');
      }
      if (!enable && !disable) return list(api());
      const path =
        service === ''
          ? '/v1/agent/maintenance'
          : `/v1/agent/service/maintenance/${encodeURIComponent(service)}`;
      const query = { enable: String(enable), ...(enable ? { reason } : {}) };
      await during(
        `Error ${enable ? 'enabling' : 'disabling'} ${service === '' ? 'node' : 'service'} maintenance`,
        api().done('PUT', path, { query }),
      );
      const subject = service === '' ? 'Node' : 'Service';
      const state = enable ? 'enabled' : 'disabled';
      return {
        text: `${subject} maintenance is now ${state}${service === '' ? '' : ` for ${JSON.stringify(service)}`}`,
        json: { Service: service, Enabled: enable },
      };
    },
  });
}

async function list(api: Api): Promise<Printed> {
  const checks = await during(
    'Error getting checks',
    api.json<Readonly<Record<string, CheckRow>>>('GET', '/v1/agent/checks'),
  );
  const found = Object.values(checks).filter(({ CheckID }) => /^_(node|service)_maintenance/.test(CheckID));
  const text = found
    .map(({ CheckID, Node, ServiceID, Notes }) =>
      CheckID.startsWith('_node')
        ? `Node:\n  Name:   ${Node}\n  Reason: ${Notes}\n`
        : `Service:\n  ID:     ${ServiceID}\n  Reason: ${Notes}\n`,
    )
    .join('\n');
  return { text: found.length === 0 ? undefined : text, json: found };
}
