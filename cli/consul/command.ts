import { Command, type Option } from 'commander';
import { CommandFailure, Misuse, warnNoEffect } from '../../compat/client/failure.ts';
import { printFailure } from '../../compat/client/hints.ts';
import { FlagsFirstCommand } from '../../compat/client/flags-first.ts';
import { boolFlag, formatFlag, textFlag, type Format } from '../../compat/client/flags.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { terminalText } from '../../compat/text/format.ts';
import type { Api, ApiFlags } from '../../compat/client/api.ts';

/** What a command prints at its end. */
export interface Printed {
  /** As Consul prints it, without the line break at its end. Undefined: nothing is printed. */
  readonly text?: string | Buffer | undefined;
  /** What `-format=json` shows instead. */
  readonly json: unknown;
}

export interface Call<Flags> {
  readonly flags: Flags;
  readonly operands: readonly string[];
  /** Opened when it is needed, since a command checks its own arguments first. */
  readonly api: () => Api;
  /** Prints a line while the command still works; with `-format=json` it prints none. */
  readonly say: (line: string) => void;
}

export interface CommandSpec<Flags> {
  readonly summary: string;
  readonly description: string;
  /** After the flags, as the help shows them: `KEY [DATA]`. */
  readonly operands?: string;
  readonly flags?: readonly Option[];
  /** Whom the command sends its requests to: one agent, a datacenter, or nobody. */
  readonly asks: 'agent' | 'datacenter' | 'nobody';
  /** Take flags after operands too. */
  readonly flagsAnywhere?: boolean;
  /** Examples and exit codes. */
  readonly after?: string;
  /** The result is what to print, or the exit code of a command that printed all itself. */
  run(call: Call<Flags>): Promise<Printed | number>;
}

/** Adds a command that takes the arguments of Consul's command of this name, and prints and exits as that does. */
export function addConsulCommand<Flags extends object>(
  parent: Command,
  name: string,
  spec: CommandSpec<Flags>,
): void {
  const command = spec.flagsAnywhere === true ? new Command(name) : new FlagsFirstCommand(name);
  defineConsulCommand(command.copyInheritedSettings(parent), spec);
  parent.addCommand(command);
}

/** As `addConsulCommand`, for a command that is there already. */
export function defineConsulCommand<Flags extends object>(command: Command, spec: CommandSpec<Flags>): void {
  command
    .summary(spec.summary)
    .description(spec.description)
    .usage(`[flags]${spec.operands === undefined ? '' : ` ${spec.operands}`}`)
    .argument('[operands...]');
  command.configureHelp({ ...command.configureHelp(), visibleArguments: () => [] });
  for (const flag of spec.flags ?? []) command.addOption(flag);
  command.addOption(formatFlag());
  if (spec.asks !== 'nobody') addClientFlags(command);
  if (spec.asks === 'datacenter') for (const flag of datacenterFlags()) command.addOption(flag);
  if (spec.after !== undefined) command.addHelpText('after', `\n${spec.after}`);
  command.action(async (operands: readonly string[], flags: Flags & ApiFlags & { format: Format }) => {
    process.exitCode = await runCommand(spec, operands, flags);
  });
}

/** A command that only has others below it. */
export function addGroup(
  parent: Command,
  name: string,
  summary: string,
  description = `${summary}.`,
): Command {
  return parent.command(name).summary(summary).description(description).usage('<command> [flags]');
}

async function runCommand<Flags extends object>(
  spec: CommandSpec<Flags>,
  operands: readonly string[],
  flags: Flags & ApiFlags & { format: Format },
): Promise<number> {
  try {
    // A command that sends no request starts without loading the HTTP client.
    const openApi = spec.asks === 'nobody' ? undefined : (await import('../../compat/client/api.ts')).openApi;
    const printed = await spec.run({
      flags,
      operands,
      api: () => {
        if (openApi === undefined) throw new Error('this command contacts no agent');
        return openApi(flags);
      },
      say: (line) => {
        if (flags.format === 'pretty') console.log(terminalText(line));
      },
    });
    // Consul skips these in silence, and with them all flags that follow.
    if (spec.operands === undefined && operands.length > 0) {
      warnNoEffect(JSON.stringify(operands.join(' ')), 'this command takes no arguments');
    }
    if (typeof printed === 'number') return printed;
    const text = flags.format === 'json' ? await asJson(printed.json) : printed.text;
    // A pipe gets names and values unchanged, as from Consul's commands: scripts use them as input.
    if (text !== undefined && process.stdout.isTTY)
      console.log(terminalText(Buffer.from(text).toString().replaceAll('\r\n', '\n')));
    else if (typeof text === 'string') console.log(text);
    else if (text !== undefined) process.stdout.write(Buffer.concat([text, lineBreak]));
    return 0;
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    if (error.message !== '') printFailure(error.message);
    return error.exitCode;
  }
}

async function asJson(value: unknown): Promise<string> {
  const { renderJson } = await import('../../compat/wire/go-json.ts');
  return renderJson(value, 4);
}

const lineBreak = Buffer.from('\n');

function datacenterFlags(): readonly Option[] {
  return [
    textFlag('datacenter', 'name', 'Datacenter to ask. Default: that of the gateway.'),
    textFlag('namespace', 'name', 'Consul Enterprise; a gateway refuses every one but default.'),
    partitionFlag(),
    boolFlag('stale', 'Accept an answer that may be old.'),
  ].map((flag) => flag.helpGroup('Which gateway:'));
}

export function partitionFlag(): Option {
  return textFlag('partition', 'name', 'Consul Enterprise; a gateway refuses every one but default.');
}

/**
 * For commands that concern the agent that is asked, and take the flags of a datacenter all the same, as in Consul.
 */
export function warnOfDatacenterFlags({ datacenter, stale }: ApiFlags): void {
  const why = 'the command concerns only the agent at -http-addr';
  if (datacenter !== undefined) warnNoEffect('-datacenter', why);
  if (stale === true) warnNoEffect('-stale', why);
}

/** Refuses operands that a command does not take, as Consul's commands do. */
export function expectOperands(operands: readonly string[], most: number, words = String(most)): void {
  if (operands.length <= most) return;
  throw new Misuse(`Too many arguments (expected ${words}, got ${operands.length})`);
}
