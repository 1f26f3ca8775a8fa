import { terminalText } from '../../compat/text/format.ts';
import { Api } from '../../compat/client/api.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';
import { during, exitCodeOf } from '../../compat/client/failure.ts';
import { boolFlag } from '../../compat/client/flags.ts';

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
