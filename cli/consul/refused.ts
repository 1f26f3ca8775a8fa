import type { Command } from 'commander';
import { FlagsFirstCommand } from '../../compat/client/flags-first.ts';

/** Adds a command of Consul that Grapevine does not have. Whatever is asked of it, it says why in one line. */
export function addRefused(parent: Command, name: string, reason: string): void {
  const command = new FlagsFirstCommand(name)
    .copyInheritedSettings(parent)
    .summary(refusedSummary)
    .description(`${reason}.`)
    .argument('[operands...]')
    .allowUnknownOption()
    .action(() => {
      console.error(`${name}: ${reason}.`);
      process.exitCode = 1;
    });
  parent.addCommand(command, { hidden: true });
}

export const refusedSummary = 'Not in Grapevine';

const refused = (name: string, reason: string) => (program: Command) => addRefused(program, name, reason);

export const registerConfig = refused(
  'config',
  'Grapevine has no service mesh, and so no configuration entries',
);
export const registerConnect = refused(
  'connect',
  'Grapevine has no service mesh, so it runs no proxies and signs no certificates',
);
export const registerExec = refused(
  'exec',
  'Grapevine runs no commands for others: use ssh, or `grapevine watch -type=event` on each host',
);
export const registerIntention = refused('intention', 'Grapevine has no service mesh, and so no intentions');
export const registerPeering = refused(
  'peering',
  'Grapevine has no cluster peering: connect datacenters with `grapevine join -wan`',
);
export const registerResource = refused(
  'resource',
  "Grapevine has no service mesh, and so none of Consul's resources",
);
export const registerTroubleshoot = refused(
  'troubleshoot',
  'Grapevine has no service mesh, and so no proxies to examine: see `grapevine status` and `grapevine why`',
);
