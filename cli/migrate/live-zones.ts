import { setTimeout as delay } from 'node:timers/promises';
import type { Command } from 'commander';
import { clientText } from '../../migration/report/client-text.ts';
import { usageKinds } from '../../compat/incident/clients/usage.ts';
import type { UsageSummary } from '../../migration/report/usage/usage-model.ts';
import { leftLines, prefixText, sinceText, usageLines } from '../../migration/report/usage/usage-text.ts';
import { jsonFlag, withGateway } from '../fleet/fleet-client.ts';
import { delegate } from '../fleet/zone.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import { boolFlag } from '../../compat/client/flags.ts';
import type { Api } from '../../compat/client/api.ts';
import { columns } from '../../compat/text/table.ts';
import type { MigrateFlags } from './live-request.ts';

const rowsShown = 20;
/** How long `-apply` waits for hosts to choose their region, and for new gateways to see their clients. */
const settleMsMax = 60_000;

export function registerZones(migrate: Command): void {
  addClientFlags(
    migrate
      .command('zones')
      .summary('Who uses which keys, and the zones that would suit them')
      .description(
        'Shows who has read and written under which prefix, and suggests zones that keep\n' +
          'writes and held locks in the region of their clients. A lock with a standby in another region stays where it is.\n' +
          'Only requests through the gateways are seen. It works during and after a migration.',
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
        const read = (): Promise<UsageSummary> => api.own('GET', '/v1/grapevine/migration/usage');
        const usage = await (flags.apply === true ? settled(read) : read());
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

/** Right after a region was added, its hosts would still count for the region that they are about to leave. */
async function settled(read: () => Promise<UsageSummary>): Promise<UsageSummary> {
  const dueMs = performance.now() + settleMsMax;
  for (let round = 0; ; round++) {
    const usage = await read();
    const isEarly =
      usage.hosts?.some(({ why }) => why === 'choosing') === true ||
      usage.staying?.some(({ why }) => why === 'unobserved') === true;
    if (!isEarly || performance.now() >= dueMs) return usage;
    if (round === 0)
      console.error(
        'Waiting up to a minute for hosts to choose their region, and for new gateways to see their clients.',
      );
    await delay(2000);
  }
}

async function apply(api: Api, usage: UsageSummary): Promise<string> {
  const { zones, isComplete, notes } = usage;
  if (!isComplete)
    throw new CommandFailure(
      `no zone was changed, since the suggestion may be incomplete. ${notes.join(' ')} "grapevine zone delegate" makes single zones`,
    );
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
  return [
    ...(zones.length === 0 ? ['No other zones are suggested.'] : done),
    `This rests on held locks, and on the requests ${sinceText(usage)}. Repeat the command once rarer programs have run.`,
    ...leftLines(usage, Infinity),
    '"grapevine status" says what a cut would still cost each region.',
  ].join('\n');
}
