import { isIP } from 'node:net';
import type { Command } from 'commander';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure, exitCodeOf, Misuse } from '../../compat/client/failure.ts';
import { boolFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import { terminalText } from '../../compat/text/format.ts';
import type { Made } from '../../migration/init/init.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Region } from '../../migration/init/way.ts';
import { packageImage } from '../../daemon/package-version.ts';

export function registerInit(migrate: Command): void {
  addClientFlags(
    migrate
      .command('init')
      .summary("Write the gateways' files and the scripts of a migration, and print the next commands")
      .description(
        'Send it to Consul, with a management token. It creates the migration token with its policy, and in a federation the key _gw/gossip-key.\n' +
          "It overwrites no file, and can be repeated. Without -region the gateways take the place of Consul's servers.\n" +
          'Sent to a gateway after "migrate finish", -region adds a region to its fleet.',
      )
      .addOption(
        listFlag(
          'region',
          'name=addresses',
          'For separate gateways, or to add to a fleet: a region, with the IP addresses of 1, 3 or 5 new machines.',
        ),
      )
      .addOption(textFlag('out', 'directory', 'Where the files go. Default: ./grapevine-files.'))
      .addOption(boolFlag('json', 'Print the files and the steps as JSON, and all else on stderr.')),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate init
  $ grapevine migrate init -region eu=10.0.0.1,10.0.0.2,10.0.0.3 -region us=10.1.0.1,10.1.0.2,10.1.0.3

Exit codes: 0 the files are there; 1 they are not, and the output says why; 2 usage; 3 they are, but this server's dry run was refused.`,
    )
    .action(
      async (
        flags: ClientFlags & {
          readonly region?: readonly string[];
          readonly out?: string;
          readonly json?: boolean;
        },
      ) => {
        process.exitCode = await exitCodeOf(async () => {
          const options = {
            ...flags,
            directory: flags.out ?? 'grapevine-files',
            image: packageImage(),
            regions: regionsOf(flags.region ?? []),
          };
          const { init } = await import('../../migration/init/init.ts');
          const say = (line: string): void =>
            console[flags.json === true ? 'error' : 'log'](terminalText(line));
          const { isRefused, ...made } = await init(options, say).catch((error: unknown) => {
            throw new CommandFailure(`Error: ${errorText(error)}`);
          });
          if (flags.json === true) console.log(JSON.stringify(made, null, 2));
          else for (const line of stepLines(made)) say(line);
          if (isRefused)
            throw new CommandFailure(
              "Error: this server's dry run was refused, so the steps would fail. Fix what it names first. A loss, but no error, can be accepted: " +
                'set SWAP_FLAGS="-keep-node -force" in /etc/default/grapevine-agent, and add -force to "grapevine swap".',
              3,
            );
        });
      },
    );
}

function stepLines({ steps, scripts, commands: withScripts, isInContainers }: Made): readonly string[] {
  if (steps.length === 0) return [];
  return [
    '',
    isInContainers === true
      ? 'The containers get an image with both programs. Their names, volumes and ports stay, and no client changes:'
      : 'Install the package of Grapevine on every machine. Then:',
    ...steps.flatMap(({ text, commands }, at) => [
      '',
      `${at + 1}. ${text}`,
      ...commands.map((command) => `  ${command}`),
    ]),
    ...(withScripts.length === 0
      ? []
      : [
          '',
          'With the scripts, this is all that you type. A script lists the machines and asks, before it changes any:',
          ...withScripts.map((command) => `  $ ${command}`),
          ...scripts
            .filter((path) => path.endsWith('undo.sh'))
            .map((path) => `Until "migrate finish", ${path} gives every machine back to Consul.`),
        ]),
  ];
}

function regionsOf(given: readonly string[]): readonly Region[] {
  const regions = given.map((text) => {
    const [, name = '', list = ''] = /^([\w-]+)=(.*)$/.exec(text) ?? [];
    const addresses = list.split(',').map((each) => each.trim());
    if (![1, 3, 5].includes(addresses.length) || addresses.some((each) => isIP(each) === 0))
      throw new Misuse(
        `-region ${text}: give a name and 1, 3 or 5 IP addresses, as in eu=10.0.0.1,10.0.0.2,10.0.0.3`,
      );
    return { name, addresses };
  });
  const twice = regions
    .flatMap(({ name, addresses }) => [name, ...addresses])
    .find((each, at, all) => all.indexOf(each) < at);
  if (twice !== undefined) throw new Misuse(`-region names ${twice} twice`);
  return regions;
}
