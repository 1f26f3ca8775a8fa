import { Command, CommanderError, type Option } from 'commander';
import { closest } from '../compat/config/closest.ts';
import { normaliseArgv, type FlagKind } from '../compat/client/argv.ts';
import { misuseExitCode } from '../compat/client/failure.ts';
import { FlagsFirstCommand } from '../compat/client/flags-first.ts';
import { kindOfFlag } from '../compat/client/flags.ts';
import { reflow } from '../compat/client/help-text.ts';
import { printLastHint } from '../compat/client/hints.ts';
import { packageDirectory } from '../daemon/package-version.ts';
import { calledAsConsul, programName } from '../compat/client/program-name.ts';
import { groupCommands } from './help-groups.ts';

type Register = (program: Command) => void;

/** By name. Each is loaded when it is called, and the ones below it with it. */
const commands: Readonly<Record<string, () => Promise<Register>>> = {
  acl: async () => (await import('./consul/acl/register.ts')).registerAcl,
  agent: async () => (await import('./agent/agent.ts')).registerAgent,
  assess: async () => (await import('./first-look/assess.ts')).registerAssess,
  catalog: async () => (await import('./consul/catalog.ts')).registerCatalog,
  completion: async () => (await import('./completion.ts')).registerCompletion,
  config: async () => (await import('./consul/refused.ts')).registerConfig,
  connect: async () => (await import('./consul/refused.ts')).registerConnect,
  debug: async () => (await import('./consul/debug.ts')).registerDebug,
  event: async () => (await import('./consul/event.ts')).registerEvent,
  exec: async () => (await import('./consul/refused.ts')).registerExec,
  follow: async () => (await import('./fleet/sharing.ts')).registerFollow,
  'force-leave': async () => (await import('./fleet/join.ts')).registerForceLeave,
  info: async () => (await import('./agent/info.ts')).registerInfo,
  intention: async () => (await import('./consul/refused.ts')).registerIntention,
  group: async () => (await import('./fleet/group.ts')).registerGroup,
  join: async () => (await import('./fleet/join.ts')).registerJoin,
  keygen: async () => (await import('./agent/keygen.ts')).registerKeygen,
  keyring: async () => (await import('./fleet/keyring.ts')).registerKeyring,
  kv: async () => (await import('./kv.ts')).registerAllKv,
  leave: async () => (await import('./agent/leave.ts')).registerLeave,
  lock: async () => (await import('./consul/lock/register.ts')).registerLock,
  login: async () => (await import('./consul/login.ts')).registerLogin,
  logout: async () => (await import('./consul/login.ts')).registerLogout,
  maint: async () => (await import('./consul/maint.ts')).registerMaint,
  members: async () => (await import('./fleet/members.ts')).registerMembers,
  migrate: async () => (await import('./migrate/migrate.ts')).registerMigrate,
  monitor: async () => (await import('./consul/monitor.ts')).registerMonitor,
  operator: async () => (await import('./consul/operator/register.ts')).registerOperator,
  peering: async () => (await import('./consul/refused.ts')).registerPeering,
  reload: async () => (await import('./agent/reload.ts')).registerReload,
  report: async () => (await import('./migrate/report.ts')).registerReport,
  resource: async () => (await import('./consul/refused.ts')).registerResource,
  rtt: async () => (await import('./consul/rtt.ts')).registerRtt,
  'script-facts': async () => (await import('./migrate/script-facts.ts')).registerScriptFacts,
  services: async () => (await import('./consul/services.ts')).registerServices,
  share: async () => (await import('./fleet/sharing.ts')).registerShare,
  snapshot: async () => (await import('./fleet/snapshot.ts')).registerSnapshot,
  status: async () => (await import('./fleet/status.ts')).registerStatus,
  swap: async () => (await import('./agent/swap.ts')).registerSwap,
  tls: async () => (await import('./consul/tls/register.ts')).registerTls,
  top: async () => (await import('./incident/top.ts')).registerTop,
  troubleshoot: async () => (await import('./consul/refused.ts')).registerTroubleshoot,
  try: async () => (await import('./first-look/try.ts')).registerTry,
  validate: async () => (await import('./agent/validate.ts')).registerValidate,
  version: async () => (await import('./version.ts')).registerVersion,
  watch: async () => (await import('./consul/watch/register.ts')).registerWatch,
  why: async () => (await import('./fleet/why.ts')).registerWhy,
  zone: async () => (await import('./fleet/zone.ts')).registerZone,
};

/**
 * What a command line that was not understood exits with, as Consul or as Grapevine. What was asked and then failed exits
 * with 1.
 */
function usageExitCode(isCommandKnown: boolean): number {
  return calledAsConsul() && !isCommandKnown ? 127 : misuseExitCode();
}

/**
 * Runs one command line (without `node` and the program's name) and returns the exit code: 0 done, 1 failed,
 * 2 not understood. Commands load what they need when they run, so that the ones that need little start at once.
 */
export async function main(args: readonly string[]): Promise<number> {
  const line = process.env['COMP_LINE'];
  // A shell asks what could come next; `completion` tells it to.
  if (line !== undefined) {
    const { printCandidates } = await import('./completion.ts');
    return printCandidates(line, process.env['COMP_POINT'], Object.keys(commands), buildProgram);
  }
  if (/^--?autocomplete-(?:un)?install$/.test(args[0] ?? '')) {
    console.error(
      `${args[0]}: this program edits no shell profiles. See \`${programName()} help completion\`.`,
    );
    // Scripts that build images run this under `set -e`.
    return 0;
  }
  const words = withoutHelpWord(args);
  const program = await buildProgram(words[0]);
  process.exitCode = undefined;
  try {
    await program.parseAsync([...prepareArgs(words, program)], { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return 0;
    // Without a command, commander has shown the help already.
    if (error.code !== 'commander.help') console.error(explain(error, program, words));
    return usageExitCode(Object.hasOwn(commands, words[0] ?? ''));
  }
  const code = process.exitCode ?? 0;
  printLastHint(code);
  return code;
}

const helpWidthMin = 60;
const helpWidthMax = 110;

/** With the command of this name alone, if there is one: a start does without the others. */
export async function buildProgram(name = ''): Promise<Command> {
  const helpWidth = Math.min(Math.max(process.stdout.columns ?? helpWidthMax, helpWidthMin), helpWidthMax);
  const program = new Command('grapevine')
    .usage('<command> [flags]')
    .description(
      "A gateway that speaks Consul's HTTP API over replicated SQLite, with no quorum between regions.",
    )
    .helpOption('-h, --help', 'Show this text.')
    .helpCommand('help [command]', 'Show the help of a command')
    .exitOverride()
    // A flag after the name of a command is that command's, also where the one above has a flag of the name.
    .enablePositionalOptions()
    .configureOutput({
      outputError: () => {},
      writeOut: (text) => process.stdout.write(reflow(text, helpWidth)),
      writeErr: (text) => process.stderr.write(reflow(text, helpWidth)),
    })
    .configureHelp({
      helpWidth,
      sortSubcommands: true,
      subcommandTerm: (command) => command.name(),
      optionTerm: flagTerm,
    })
    .addHelpText(
      'after',
      () => `
Start here:
  $ grapevine assess -from=URL    # does Grapevine suit your Consul? It only reads
  $ grapevine try -from=URL       # a temporary gateway that compares your clients' reads
  $ grapevine agent -dev          # a gateway on 127.0.0.1:8500, in memory
  $ grapevine status
  $ grapevine help agent

A link of the name \`consul\` to this program takes the arguments of Consul's commands, and prints and exits as they do.

Flags may be written with one dash or two.
Exit codes: 0 done, 1 failed, 2 the command line was not understood. Commands whose codes say more list them.
Documents (docs/…) are in ${packageDirectory() ?? 'the package'}.`,
    );
  const named = Object.hasOwn(commands, name) ? commands[name] : undefined;
  for (const load of named === undefined ? Object.values(commands) : [named]) (await load())(program);
  groupCommands(program, {
    'Migrate from Consul:': ['assess', 'try', 'migrate', 'swap', 'status', 'report'],
    'In an incident:': ['why', 'top', 'monitor', 'debug', 'snapshot', 'force-leave'],
    'Run gateways:': [
      'agent',
      'validate',
      'reload',
      'members',
      'join',
      'leave',
      'group',
      'zone',
      'share',
      'follow',
    ],
  });
  return program;
}

/** `help kv put` asks for what `kv put -help` shows. */
function withoutHelpWord(args: readonly string[]): readonly string[] {
  const [first, second] = args;
  return first === 'help' && second !== undefined && !second.startsWith('-')
    ? [...args.slice(1), '--help']
    : args;
}

/** `-data-dir=<path>`, as Consul's help writes flags. */
function flagTerm(option: Option): string {
  if (option.short !== undefined && option.long !== undefined) return option.flags;
  const argument = option.optional ? '' : option.flags.replace(/^\S+\s*/, '');
  return `-${option.name()}${argument === '' ? '' : `=${argument}`}`;
}

function prepareArgs(args: readonly string[], program: Command): readonly string[] {
  // As with consul, the version can be asked for without a command.
  if (['-v', '-version', '--version'].includes(args[0] ?? '')) return ['version', ...args.slice(1)];
  const { command, depth } = findCommand(args, program);
  const flagsFirst = command instanceof FlagsFirstCommand;
  const rest = normaliseArgv(args.slice(depth), (name) => kindOf(name, command), flagsFirst);
  return [...args.slice(0, depth), ...rest];
}

/** The command that the leading words name, and how many they are: `snapshot save` is one below another. */
function findCommand(
  args: readonly string[],
  program: Command,
): { readonly command: Command; readonly depth: number } {
  let command = program;
  let depth = 0;
  for (const arg of args) {
    const next = command.commands.find((each) => each.name() === arg || each.aliases().includes(arg));
    if (next === undefined) break;
    command = next;
    depth += 1;
  }
  return { command, depth };
}

function kindOf(name: string, command: Command): FlagKind | undefined {
  if (name === 'h' || name === 'help') return 'switch';
  const option = command.options.find((each) => each.name() === name || each.short === `-${name}`);
  return option === undefined ? undefined : kindOfFlag(option);
}

/** What was not understood, the nearest thing that would be, and where to read on. */
function explain(error: CommanderError, program: Command, args: readonly string[]): string {
  const { command } = findCommand(args, program);
  const path = command === program ? '' : ` ${commandPath(command)}`;
  const readOn = `Run \`${programName()} help${path}\` for usage.`;
  const quoted = /'([^']*)'/.exec(error.message)?.[1] ?? '';
  switch (error.code) {
    case 'commander.unknownCommand':
      return `Unknown command ${JSON.stringify(quoted)}.${suggest(
        quoted,
        command.commands.map((each) => each.name()),
      )} ${readOn}`;
    case 'commander.unknownOption': {
      const name = quoted.replace(/^-+/, '').replace(/=.*$/s, '');
      const names = command.options.map((option) => option.name());
      return `flag provided but not defined: -${name}.${suggest(name, names, '-')} ${readOn}`;
    }
    case 'commander.optionMissingArgument':
      return `flag needs an argument: -${flagName(quoted)}. ${readOn}`;
    case 'commander.invalidArgument': {
      const [, flags = '', value = '', why = ''] =
        /option '(.*?)' argument '(.*?)' is invalid\. (.*)/s.exec(error.message) ?? [];
      return `invalid value ${JSON.stringify(value)} for flag -${flagName(flags)}: ${why}`;
    }
    case 'commander.excessArguments': {
      const operands = command.args.map((arg) => JSON.stringify(arg)).join(', ');
      return `Unexpected extra arguments: ${operands}. ${readOn}`;
    }
    case 'commander.missingMandatoryOptionValue':
      return `-${flagName(quoted)} is needed. ${readOn}`;
    case 'commander.missingArgument':
      return command.name() === 'validate'
        ? `Must specify at least one config file or directory. ${readOn}`
        : `${error.message.replace(/^error: /, '')}. ${readOn}`;
    default:
      return `${error.message.replace(/^error: /, '')}. ${readOn}`;
  }
}

function flagName(flags: string): string {
  return (/--([\w-]+)/.exec(flags) ?? /-(\w)/.exec(flags))?.[1] ?? flags;
}

function suggest(word: string, known: readonly string[], prefix = ''): string {
  const near = closest(word, known);
  return near === undefined ? '' : ` Did you mean ${JSON.stringify(prefix + near)}?`;
}

function commandPath(command: Command): string {
  const above =
    command.parent === null || command.parent.parent === null ? '' : `${commandPath(command.parent)} `;
  return above + command.name();
}
