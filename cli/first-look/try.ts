import type { Command } from 'commander';
import { runOn } from '../migrate/run-on.ts';
import { boolFlag, durationFlag, intFlag, textFlag } from '../../compat/client/flags.ts';
import { addConsulFlags } from '../migrate/source-flags.ts';
import type { TryFlags } from './try-command.ts';

export function registerTry(program: Command): void {
  const command = program
    .command('try')
    .summary("Put a temporary gateway before a Consul, and compare your clients' reads")
    .description(
      'Starts one gateway in memory that copies Consul and forwards every request to it, with the token of the client.\n' +
        'Point a client at it: each read is compared with what the gateway would have responded. Ctrl-C prints the report.\n' +
        'The gateway writes nothing of its own to Consul. Its token only reads (see `grapevine help assess`).',
    )
    .addOption(textFlag('client', 'address', 'Address to listen on, without TLS. Default: 127.0.0.1.'))
    .addOption(intFlag('http-port', 'port', 'Port to listen on. Default: 8510.'))
    .addOption(durationFlag('for', 'Stop after comparing for this long. Default: at Ctrl-C.'))
    .addOption(boolFlag('reveal', 'Name the keys that differ.'))
    .addOption(textFlag('html', 'file', 'Also write the report there as a page.'))
    .addOption(boolFlag('json', 'Print the report as JSON.'));
  addConsulFlags(command)
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine try -from=http://10.0.0.1:8500 -html=report.html
  $ CONSUL_HTTP_ADDR=127.0.0.1:8510 consul-template …      # in another terminal

Exit codes: 0 no lasting difference; 1 a lasting difference; 2 usage, or Consul could not be read; 130 interrupted before
the comparison began.`,
    )
    .action(async (flags: TryFlags) => {
      const { tryCommand } = await import('./try-command.ts');
      await runOn((host) => tryCommand(flags, host));
    });
}
