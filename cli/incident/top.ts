import { setTimeout as delay } from 'node:timers/promises';
import type { Command } from 'commander';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import type { TopBody, TopRow } from '../../compat/incident/bodies.ts';
import { count, duration } from '../../compat/text/format.ts';
import { columns, printable } from '../../compat/text/table.ts';
import { jsonFlag, withGateway, type JsonFlag } from '../fleet/fleet-client.ts';

/** Gateways that have just started have counted too little for a rate. */
const secondsMin = 5;

export function registerTop(program: Command): void {
  addClientFlags(
    program
      .command('top')
      .summary('Show the busiest and the most refused clients')
      .description(
        'Shows the tokens, hosts and prefixes with the most requests, and with the most refused ones, over all gateways of the ' +
          'datacenter, for the last one to two minutes. It needs operator:read.',
      )
      .addOption(jsonFlag()),
  ).action(async (flags: ClientFlags & JsonFlag) => {
    process.exitCode = await withGateway(flags, 'Error counting requests', async (api) => {
      const read = (): Promise<TopBody> => api.own('GET', '/v1/grapevine/top');
      let top = await read();
      if (top.Seconds < secondsMin) {
        console.error(`The gateways have just begun to count. Waiting ${secondsMin - top.Seconds} s.`);
        await delay(1000 * (secondsMin - top.Seconds));
        top = await read();
      }
      return flags.json === true ? JSON.stringify(top, null, 2) : topText(top);
    });
  });
}

function topText({ Seconds, Gateways, Busiest, MostRefused, Notes }: TopBody): string {
  const who = ({ Type, Name, Description }: TopRow): string =>
    printable(`${Type} ${Name}${Description ? ` (${Description})` : ''}`);
  const busiest = Busiest.map((row) => [who(row), count(row.Requests), String(row.PerSecond), row.Mostly]);
  const refused = MostRefused.map((row) => [
    who(row),
    count(row.Refused),
    count(row.Requests),
    row.RefusedWith,
  ]);
  return [
    `Requests of the last ${duration(1000 * Seconds)} at ${Gateways.join(', ')}`,
    busiest.length === 0
      ? 'No request was made.'
      : columns([['Busiest', 'Requests', 'Per second', 'Mostly'], ...busiest]),
    refused.length === 0
      ? 'No request was refused.'
      : columns([['Most refused', 'Refused', 'Requests', 'Mostly with'], ...refused]),
    ...Notes,
  ].join('\n\n');
}
