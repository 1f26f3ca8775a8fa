import { terminalText } from '../text/format.ts';

// Commands word their failures as Consul's do. The cause and the next step follow on a line of their own. The HTTP client,
// which sees every response, notes them here, so no command has to.

export interface Hint {
  readonly text: string;
  /** A failure that contains one of these is the one that the hint explains. None: it is printed also after a success, such as an empty list. */
  readonly quotes: readonly string[];
}

/** The hint of the latest request that had one, and the hint of the very last request. */
let latest: Hint | undefined;
let ofLastRequest: Hint | undefined;
const printed = new Set<string>();

export function noteHint(hint: Hint | undefined): void {
  latest = hint ?? latest;
  ofLastRequest = hint;
}

/** Prints a failure on stderr, and the hint for it. */
export function printFailure(message: string): void {
  console.error(terminalText(message));
  if (latest?.quotes.some((quote) => message.includes(quote)) === true) printOnce(latest);
}

/** At the end of a command, for what it did not take for a failure, or did not quote. */
export function printLastHint(exitCode: number): void {
  if (ofLastRequest !== undefined && (exitCode !== 0 || ofLastRequest.quotes.length === 0))
    printOnce(ofLastRequest);
  [latest, ofLastRequest] = [undefined, undefined];
  printed.clear();
}

function printOnce({ text }: Hint): void {
  if (!printed.has(text)) console.error(`Hint: ${text}.`);
  printed.add(text);
}
