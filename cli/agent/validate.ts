import { InvalidArgumentError, type Command } from 'commander';
import type { ConfigFormat } from '../../compat/config/config-sources.ts';
import { noOptions } from '../../compat/config/load-options.ts';
import { addConsulCommand, type Printed } from '../consul/command.ts';
import { CommandFailure, Misuse } from '../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import { calledAsConsul } from '../../compat/client/program-name.ts';

interface ValidateFlags {
  readonly configFormat?: ConfigFormat;
  readonly quiet?: boolean;
}

export function registerValidate(program: Command): void {
  addConsulCommand<ValidateFlags>(program, 'validate', {
    summary: 'Check configuration files',
    description:
      'Reads configuration as the agent would and says whether it is valid, without starting anything. Give all ' +
      'files that the agent would be given: a part of them alone may lack what another holds.',
    operands: 'PATH...',
    asks: 'nobody',
    flagsAnywhere: true,
    flags: [configFormatFlag(), boolFlag('quiet', 'Print nothing when the configuration is valid.')],
    after: `PATH is a file, or a directory whose *.json and *.hcl files are read.

Examples:
  $ grapevine validate /etc/consul.d          # will this gateway take over a Consul agent's configuration?
  $ grapevine validate -quiet gateway.hcl && systemctl reload grapevine

Exit codes: 0 the configuration is valid; 1 it is not.`,
    run: ({ flags, operands }) => {
      if (operands.length === 0) throw new Misuse('Must specify at least one config file or directory');
      return validate(operands, flags);
    },
  });
}

export function configFormatFlag() {
  return textFlag(
    'config-format',
    'format',
    'Read all files as hcl or json, whatever their names end in.',
  ).argParser((value: string): ConfigFormat => {
    if (value === 'hcl' || value === 'json') return value;
    throw new InvalidArgumentError('it must be hcl or json.');
  });
}

async function validate(paths: readonly string[], flags: ValidateFlags): Promise<Printed> {
  const { loadAgentConfig } = await import('../../compat/config/load-config.ts');
  const loaded = await loadAgentConfig({ ...noOptions, paths, format: flags.configFormat, isStrict: true });
  if (!loaded.ok) {
    const { renderProblems } = await import('../../compat/config/problems.ts');
    for (const warning of loaded.error.warnings) console.error(warning);
    throw new CommandFailure(`Config validation failed: ${renderProblems(loaded.error.problems)}`);
  }
  const { definitionsProblem, missingFile, startProblem } =
    await import('../../daemon/gateway/start-problem.ts');
  // Consul's files start a light agent, which does not gossip, or a gateway, whose key is in a file of its own.
  const problem = (calledAsConsul() ? definitionsProblem : startProblem)(loaded.value);
  if (problem !== undefined) throw new CommandFailure(`Config validation failed: ${problem}`);
  const missing = await missingFile(loaded.value);
  const { ignoredKeys } = loaded.value;
  const warnings = [
    ...loaded.value.warnings,
    ...(missing === undefined ? [] : [`On this machine an agent would not start: ${missing}`]),
  ];
  const notes = [
    ...warnings,
    ...(ignoredKeys.length === 0 ? [] : [`Accepted, without effect in Grapevine: ${ignoredKeys.join(', ')}`]),
  ];
  // Consul's program keeps stdout for the verdict.
  if (calledAsConsul() && flags.quiet !== true) for (const note of notes) console.error(note);
  const lines = [...(calledAsConsul() ? [] : notes), 'Configuration is valid!'];
  return {
    text: flags.quiet === true ? undefined : lines.join('\n'),
    json: { Valid: true, Warnings: warnings, IgnoredKeys: ignoredKeys },
  };
}
