import { Argument, Command } from 'commander';
import { Api } from '../../compat/client/api.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { during, exitCodeOf } from '../../compat/client/failure.ts';
import { terminalText } from '../../compat/text/format.ts';
import { scriptFacts } from '../../migration/init/script-facts.ts';

/** Only the scripts of `migrate init` call it, so the help does not list it. */
export function registerScriptFacts(program: Command): void {
  const command = new Command('script-facts')
    .copyInheritedSettings(program)
    .summary('Print what the scripts of "migrate init" need, one item in each line')
    .addArgument(new Argument('<list>', 'the list to print').choices(Object.keys(scriptFacts)));
  addClientFlags(command).action(async (list: keyof typeof scriptFacts, flags: ClientFlags) => {
    process.exitCode = await exitCodeOf(async () => {
      const lines = await during(`Error reading the ${list}`, scriptFacts[list](new Api(flags)));
      for (const line of lines) console.log(terminalText(line));
    });
  });
  program.addCommand(command, { hidden: true });
}
