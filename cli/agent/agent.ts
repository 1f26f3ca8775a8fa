import type { Command } from 'commander';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { ConfigFormat } from '../../compat/config/config-sources.ts';
import type { LoadOptions } from '../../compat/config/load-options.ts';
import { agentOptions, flagsToFragment } from './agent-flags.ts';
import { boolFlag, listFlag } from '../../compat/client/flags.ts';
import { calledAsConsul } from '../../compat/client/program-name.ts';
import { allowSlowAddresses } from '../../compat/client/slow-addresses.ts';
import { configFormatFlag } from './validate.ts';
import { isSupervised } from '../../migration/swap/container.ts';

const configuration = 'Configuration:';

export function registerAgent(program: Command): void {
  const command = program
    .command('agent')
    .summary('Run a gateway')
    .description(
      'Runs a gateway until it is stopped. It takes the flags and the configuration files of `consul agent`; a key\n' +
        'that Grapevine does not use is accepted and logged once, and an invalid one stops the start.\n' +
        'SIGHUP reloads services and checks, SIGUSR1 prints metrics, SIGINT and SIGTERM stop it.\n' +
        'SIGALRM stops it for a restart: it does not leave, so its node keeps its sessions and locks.',
    );
  // Only the entry point of the container image sets this variable.
  const loadConfig = addAgentFlags(
    command,
    isSupervised() ? undefined : process.env['GRAPEVINE_IMAGE_VOLUMES'],
  );
  command
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine agent -dev
  $ grapevine agent -bootstrap -server -data-dir=/var/lib/grapevine -bind=10.0.0.1
  $ grapevine agent -data-dir=/var/lib/grapevine -retry-join=10.0.0.1 -encrypt="$(cat gossip.key)"
  $ grapevine agent -config-dir=/etc/consul.d     # the files of a Consul agent, as they are

Flags may be written with one dash or two, with a space or =. \`grapevine validate\` checks configuration files
without starting anything.`,
    )
    .action(async () => {
      const config = await loadConfig();
      if (config?.stateInMemory === false && isSupervised())
        return (await import('../../daemon/container/supervise.ts')).supervise(config, process.argv.slice(3));
      const problem =
        config && calledAsConsul() ? (await import('./as-consul.ts')).linkProblem(config) : undefined;
      if (problem !== undefined) console.error(`==> ${problem}`);
      process.exitCode =
        config === undefined || problem !== undefined
          ? 1
          : await (await import('../../daemon/gateway/run-agent.ts')).runAgent(config);
    });
}

/** For a command line that names no configuration. */
type Defaults = Partial<LoadOptions>;

/** Adds the flags of `consul agent`. Returns how to load the configuration that they give; undefined after errors, which it prints. */
export function addAgentFlags(
  command: Command,
  imageVolumes?: string,
): (defaults?: () => Defaults) => Promise<AgentConfig | undefined> {
  // One list for both flags: their order among each other decides which file wins.
  const paths: string[] = [];
  const collect = (path: string): readonly string[] => {
    paths.push(path);
    return paths;
  };
  command
    .addOption(
      boolFlag('dev', 'Try things out: on 127.0.0.1, everything in memory, verbose.').helpGroup(
        configuration,
      ),
    )
    .addOption(
      listFlag('config-file', 'path', 'A .json or .hcl file, which overrides earlier ones.')
        .argParser(collect)
        .helpGroup(configuration),
    )
    .addOption(
      listFlag(
        'config-dir',
        'path',
        'A directory whose *.json and *.hcl files are read in order of their names.',
      )
        .argParser(collect)
        .helpGroup(configuration),
    )
    .addOption(configFormatFlag().helpGroup(configuration))
    .addOption(
      listFlag('hcl', 'text', 'Configuration in HCL; wins over files and flags.').helpGroup(configuration),
    );
  for (const option of agentOptions()) command.addOption(option);
  return async (defaults) => {
    const given = loadOptions(command.opts(), paths);
    const { devMode, hcl, flags } = given;
    const isGiven = paths.length + hcl.length > 0 || devMode || flags.data_dir !== undefined;
    if (isGiven || defaults === undefined) return load(given, imageVolumes);
    const { mergeFragments } = await import('../../compat/config/merge-fragments.ts');
    const usual = defaults();
    return load({ ...given, ...usual, flags: mergeFragments(usual.flags ?? {}, flags) }, imageVolumes);
  };
}

async function load(given: LoadOptions, imageVolumes: string | undefined): Promise<AgentConfig | undefined> {
  allowSlowAddresses();
  const { loadAgentConfig } = await import('../../compat/config/load-config.ts');
  let loaded =
    imageVolumes === undefined
      ? await loadAgentConfig(given)
      : await (await import('../container/in-image.ts')).loadInImage(given, imageVolumes);
  if (loaded.ok) {
    const { loadOptions: used } = loaded.value;
    const { adoptedDatacenter } = await import('../../daemon/gateway/adopt-datacenter.ts');
    const datacenter = await adoptedDatacenter(loaded.value, (text) => console.error(`==> ${text}`));
    if (datacenter !== undefined)
      loaded = await loadAgentConfig({ ...used, flags: { ...used.flags, datacenter } });
  }
  if (!loaded.ok) {
    const { renderProblems } = await import('../../compat/config/problems.ts');
    for (const warning of loaded.error.warnings) console.error(`==> ${warning}`);
    console.error(`==> ${renderProblems(loaded.error.problems)}`);
    return undefined;
  }
  return loaded.value;
}

function loadOptions(options: Readonly<Record<string, unknown>>, paths: readonly string[]): LoadOptions {
  return {
    devMode: options['dev'] === true,
    paths,
    format: options['configFormat'] as ConfigFormat | undefined,
    hcl: (options['hcl'] as readonly string[] | undefined) ?? [],
    flags: flagsToFragment(options),
  };
}
