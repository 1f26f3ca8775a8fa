import type { Command } from 'commander';
import { clientText } from '../../migration/report/client-text.ts';
import { usageKinds } from '../../migration/report/usage/usage-counts.ts';
import type { UsageSummary } from '../../migration/report/usage/usage-model.ts';
import { prefixText, usageLines } from '../../migration/report/usage/usage-text.ts';
import { jsonFlag, withGateway } from '../fleet/fleet-client.ts';
import { delegate } from '../fleet/zone.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import { boolFlag } from '../../compat/client/flags.ts';
import type { Api } from '../../compat/client/api.ts';
import { columns } from '../../compat/text/table.ts';
import type { MigrateFlags } from './live-request.ts';

const rowsShown = 20;

export function registerZones(migrate: Command): void {
  addClientFlags(
    migrate
      .command('zones')
      .summary('Who uses which keys, and the zones that would suit them')
      .description(
        'Shows who has read and written under which prefix since the gateways were started, and suggests zones that keep\n' +
          'writes in the region of their clients. Only requests through the gateways are seen.',
      )
      .addOption(boolFlag('apply', 'Delegate the suggested zones.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      '\nExit codes: 0 shown, or applied; 1 refused, or applied in part (the output says how far); 2 usage.',
    )
    .action(async (flags: MigrateFlags & { readonly apply?: boolean }) => {
      process.exitCode = await withGateway(flags, 'Error', async (api) => {
        const usage = await api.own<UsageSummary>('GET', '/v1/grapevine/migration/usage');
        const text = flags.apply === true ? await apply(api, usage) : render(usage);
        return flags.json === true ? JSON.stringify(usage, null, 2) : text;
      });
    });
}

function render(usage: UsageSummary): string {
  const rows = usage.clients
    .slice(0, rowsShown)
    .map((row) => [
      prefixText(row.prefix),
      clientText(row),
      row.region,
      ...usageKinds.map((kind) => String(row.uses[kind])),
    ]);
  const more = usage.clients.length > rowsShown ? ['(the busiest; -json has more)'] : [];
  const table =
    rows.length === 0 ? [] : [columns([['prefix', 'client', 'region', ...usageKinds], ...rows]), ...more, ''];
  return [...table, ...usageLines(usage, Infinity)].join('\n');
}

async function apply(api: Api, { zones, isComplete, notes }: UsageSummary): Promise<string> {
  if (!isComplete)
    throw new CommandFailure(
      `no zone was changed, since the suggestion may be incomplete. ${notes.join(' ')} "grapevine zone delegate" makes single zones`,
    );
  if (zones.length === 0) return 'No other zones are suggested.';
  const done: string[] = [];
  for (const { prefix, owner } of zones) {
    const delegated = await delegate(api, prefix, owner, {}).catch((error: Error) => {
      throw new CommandFailure(
        [`${JSON.stringify(prefix)}: ${error.message}. Run the command again to continue.`, ...done].join(
          '\n',
        ),
      );
    });
    done.push(delegated);
  }
  return done.join('\n');
}
