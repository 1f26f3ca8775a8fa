import type { Command } from 'commander';
import { FlagsFirstCommand } from '../shared/flags-first.ts';

/** Commands of Consul that Grapevine does not have, and why. */
const reasons = {
  config: 'Grapevine has no service mesh, and so no configuration entries',
  connect: 'Grapevine has no service mesh, so it runs no proxies and signs no certificates',
  exec: 'Grapevine runs no commands for others: use ssh, or `grapevine watch -type=event` on each host',
  intention: 'Grapevine has no service mesh, and so no intentions',
} as const;

/** Makes the command say in one line why it is not there, whatever is asked of it. */
function register(name: keyof typeof reasons): (program: Command) => void {
  return (program) => {
    const command = new FlagsFirstCommand(name)
      .copyInheritedSettings(program)
      .summary('Not in Grapevine')
      .description(`${reasons[name]}.`)
      .argument('[operands...]')
      .allowUnknownOption()
      .action(() => {
        console.error(`${name}: ${reasons[name]}.`);
        process.exitCode = 1;
      });
    program.addCommand(command, { hidden: true });
  };
}

export const registerConfig = register('config');
export const registerConnect = register('connect');
export const registerExec = register('exec');
export const registerIntention = register('intention');
