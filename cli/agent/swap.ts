import type { Command } from 'commander';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import type { SwapOptions } from '../../daemon/swap/swap.ts';
import { exitCodeOf, Misuse } from '../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import { addAgentFlags } from './agent.ts';

type SwapFlags = Omit<SwapOptions, 'timeoutMs'> & { readonly timeout?: string };

export function registerSwap(program: Command): void {
  const command = program
    .command('swap')
    .summary("Replace this host's Consul agent with a light agent")
    .description(
      "Takes the flags and files of the host's Consul agent, and -gateway. It checks everything first. Then it takes over the\n" +
        "host's services, ends Consul's agent, takes its ports, and keeps running as the light agent. On a host that is\n" +
        'swapped already it only starts the light agent. Run it as the user that runs Consul (docs/light-agents.md).',
    );
  for (const option of [
    boolFlag(
      'keep-node',
      "Keep the host's name, sessions and locks: kill Consul's agent, and let a mute Consul process keep its membership.",
    ),
    boolFlag('dry-run', 'Check everything, and change nothing. It runs each health check once.'),
    boolFlag('force', 'Go on although something is lost, such as a sidecar or a lock. Also for -undo.'),
    boolFlag('undo', "End the light agent, and write its registrations back for Consul's agent."),
    textFlag('timeout', 'duration', 'How long to wait until Consul shows the light agent. Default: 2m.'),
    textFlag(
      'token',
      'token',
      'Has agent:write on this node. Default: $CONSUL_HTTP_TOKEN, then those of the configuration.',
    ),
    textFlag('token-file', 'path', 'File that holds that token. Default: $CONSUL_HTTP_TOKEN_FILE.'),
  ])
    command.addOption(option.helpGroup('The swap:'));
  const loadConfig = addAgentFlags(command);
  command
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine swap -keep-node -config-dir=/etc/consul.d -gateway=https://10.0.0.1:8501 -gateway=https://10.0.0.2:8501 -dry-run
  $ grapevine swap -keep-node -config-dir=/etc/consul.d -gateway=https://10.0.0.1:8501 -gateway=https://10.0.0.2:8501
  $ grapevine swap -config-dir=/etc/consul.d -gateway=https://10.0.0.1:8501 -undo

Exit codes: 0 swapped already, undone, a dry run without objection, or stopped; 1 failed; 2 usage;
3 refused, and Consul's agent keeps running.`,
    )
    .action(async (flags: SwapFlags) => {
      process.exitCode = await exitCodeOf(async () => {
        const timeout = parseGoDuration(flags.timeout ?? '2m');
        if (!timeout.ok || timeout.value <= 0) throw new Misuse('-timeout must be a duration such as 2m');
        const config = await loadConfig();
        if (config === undefined) return 1;
        const { runSwap } = await import('../../daemon/swap/swap.ts');
        return runSwap(config, { ...flags, timeoutMs: timeout.value / 1e6 });
      });
    });
}
