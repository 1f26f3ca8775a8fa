import { terminalText } from '../../compat/text/format.ts';
import { Api } from '../../compat/client/api.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';
import { during, exitCodeOf } from '../../compat/client/failure.ts';
import { boolFlag } from '../../compat/client/flags.ts';
import { interruptible } from '../../compat/client/interrupt.ts';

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
  const where = (): string =>
    'Changes that were already sent stay in effect: "grapevine status" shows the state. Run this command again to continue.';
  return exitCodeOf(async () => {
    const api = new Api(flags);
    const text = await during(
      failed,
      interruptible(where, () => work(api)),
    );
    if (text !== '') console.log(terminalText(text));
  });
}

export const rejoinsText =
  'Warning: a lost server rejoins by itself once it is reachable, even if it was pruned. A takeover on either side then applies to ' +
  'both. To keep it out, empty its data_dir. For a test copy, see docs/backup-and-restore.md.';
