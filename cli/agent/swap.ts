import { existsSync, readdirSync } from 'node:fs';
import type { Command } from 'commander';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import type { SwapOptions } from '../../daemon/swap/swap.ts';
import { exitCodeOf, Misuse } from '../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import { addAgentFlags } from './agent.ts';

type SwapFlags = Omit<SwapOptions, 'timeoutMs'> & { readonly timeout?: string };

/** Before grapevine-agent.service has run. */
const consulDirectory = '/etc/consul.d';
const usualPaths = [consulDirectory, '/etc/grapevine-agent.hcl'];

const hasConsulFiles = (): boolean =>
  existsSync(consulDirectory) && readdirSync(consulDirectory).some((name) => /\.(hcl|json)$/.test(name));

const shownAgentFlags = new Set(['config-dir', 'config-file', 'gateway']);

export function registerSwap(program: Command): void {
  const command = program
    .command('swap')
    .summary("Replace this machine's Consul agent or server")
    .description(
      "Takes the flags and files of this machine's Consul, by default those with which grapevine-agent.service has run, and checks\n" +
        'everything first. Run it as the user that runs Consul; grapevine-agent.service does that.\n\n' +
        "On a host it takes over the services, ends Consul's agent, takes its ports, and keeps running as the light agent\n" +
        '(docs/light-agents.md). On a server it runs a gateway beside Consul, which gets the ports by -take-ports (docs/runbook.md).',
    );
  for (const option of [
    boolFlag(
      'keep-node',
      "Keep the host's name, sessions and locks: kill Consul's agent, and let a mute Consul process keep its membership.",
    ),
    boolFlag(
      'take-ports',
      'On a server whose gateway runs, as root: restart Consul on loopback, and give its ports to the gateway.',
    ),
    boolFlag(
      'finish',
      'As root, after "migrate finish" or on a new machine: let consul.service run Grapevine from now on.',
    ),
    boolFlag('found', 'On one server, after all servers have lost their data: found the datacenter again.'),
    boolFlag('dry-run', 'Check everything, and change nothing. It runs each health check once.'),
    boolFlag('force', 'Go on although something is lost, such as a sidecar or a lock. Also for -undo.'),
    boolFlag(
      'undo',
      "End the light agent, write its registrations back, and under systemd start Consul's agent. On a server: give Consul its ports back.",
    ),
    textFlag(
      'timeout',
      'duration',
      'How long to wait until Consul shows the light agent, or has restarted. Default: 2m.',
    ),
    textFlag(
      'token',
      'token',
      'Without -keep-node it needs agent:write on this node. Default: $CONSUL_HTTP_TOKEN, then those of the configuration.',
    ),
    textFlag('token-file', 'path', 'File that holds that token. Default: $CONSUL_HTTP_TOKEN_FILE.'),
  ])
    command.addOption(option.helpGroup('The swap:'));
  const ownCount = command.options.length;
  const loadConfig = addAgentFlags(command);
  for (const option of command.options.slice(ownCount))
    option.helpGroup('The agent:').hideHelp(!shownAgentFlags.has(option.name()));
  command
    .addHelpText(
      'after',
      `
It also takes every other flag of \`grapevine help agent\`.

Examples:
  $ grapevine swap -take-ports
  $ grapevine swap -finish
  $ grapevine swap -keep-node -config-dir=/etc/consul.d -gateway=https://10.0.0.1:8501 -gateway=https://10.0.0.2:8501 -dry-run
  $ grapevine swap -keep-node -config-dir=/etc/consul.d -gateway=https://10.0.0.1:8501 -gateway=https://10.0.0.2:8501
  $ grapevine swap -config-dir=/etc/consul.d -gateway=https://10.0.0.1:8501 -undo

Exit codes: 0 swapped already, undone, a dry run without objection, or stopped; 1 failed; 2 usage;
3 refused, and Consul's agent keeps running; 4 a server's ports were moved, and sessions have ended.`,
    )
    .action(async (flags: SwapFlags) => {
      process.exitCode = await exitCodeOf(async () => {
        const timeout = parseGoDuration(flags.timeout ?? '2m');
        if (!timeout.ok || timeout.value <= 0) throw new Misuse('-timeout must be a duration such as 2m');
        const steps = [flags.finish, flags.found, flags.takePorts, flags.undo].filter(Boolean).length;
        if (steps > 1) throw new Misuse('give only one of -take-ports, -undo, -finish and -found');
        const { runSwap } = await import('../../daemon/swap/swap.ts');
        const { actAsConsul, isUnitFinished } = await import('../../migration/swap/server/consul-units.ts');
        const { isInUnit, recordedArguments } = await import('../../migration/swap/unit-arguments.ts');
        const options = { ...flags, timeoutMs: timeout.value / 1e6 };
        if (flags.finish === true && isUnitFinished()) return runSwap(undefined, options);
        // These may need root for the units. They run no script, and write as the agent's user.
        if (steps > 0) actAsConsul();
        const recorded = recordedArguments();
        const isNamed = ['configDir', 'configFile'].some(
          (name) => command.getOptionValueSource(name) === 'cli',
        );
        const isNewMachine = recorded === undefined && !isNamed && flags.finish === true && !hasConsulFiles();
        if (isNewMachine) return runSwap(undefined, options);
        const config = await loadConfig(() => {
          if (recorded === undefined) return { paths: usualPaths.filter((path) => existsSync(path)) };
          const { directory, ...given } = recorded;
          if (directory !== '/' && existsSync(directory)) process.chdir(directory);
          return given;
        });
        const code = config === undefined ? 1 : await runSwap(config, options);
        // The unit restarts a failed agent, but not a swap that has never begun.
        return code === 1 && recorded === undefined && isInUnit() ? 3 : code;
      });
    });
}
