import { terminalText } from '../../../compat/cli/terminal/format.ts';
import { Api } from '../../../compat/cli/shared/api.ts';
import type { ClientFlags } from '../../../compat/cli/shared/client-flags.ts';
import { during, exitCodeOf } from '../../../compat/cli/shared/failure.ts';
import { boolFlag } from '../../../compat/cli/shared/flags.ts';

export interface JsonFlag {
  readonly json?: boolean;
}

export const jsonFlag = () => boolFlag('json', "Print the gateway's response as JSON.");

/** Prints the text that `work` returns, or its failure after `failed`. Returns the exit code. */
export function withGateway(
  flags: ClientFlags,
  failed: string,
  work: (api: Api) => Promise<string>,
): Promise<number> {
  return exitCodeOf(async () => {
    const text = await during(failed, work(new Api(flags)));
    if (text !== '') console.log(terminalText(text));
  });
}
