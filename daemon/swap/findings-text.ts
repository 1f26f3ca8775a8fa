import { terminalText } from '../../compat/text/format.ts';
import { blocks, stops, type Finding } from '../../migration/swap/findings.ts';
import { isInUnit } from '../../migration/swap/unit-arguments.ts';
import { isSupervised } from '../../migration/swap/container.ts';

/** Consul's agent keeps running, so a service manager need not try again. */
export const refusedCode = 3;

export const say = (line: string): void => console.log(terminalText(line));

export function done(text: string): number {
  for (const line of text.split('\n')) say(line);
  return 0;
}

/** Prints the findings, and returns whether the command may go on. */
export function passes(findings: readonly Finding[], isForced: boolean): boolean {
  const labels = { blocks: 'Error', loses: isForced ? 'Forced' : 'Loss', note: 'Warning' };
  for (const { level, text } of findings)
    for (const line of `${labels[level]}: ${text}`.split('\n')) console.error(terminalText(line));
  if (!stops(findings, isForced)) return true;
  console.error(
    `Nothing was changed.${stops(findings, true) ? '' : ` To accept the losses, ${forceText()}.`}`,
  );
  return false;
}

/** The operator cannot add a flag to "systemctl start". */
function forceText(): string {
  if (isSupervised()) return 'give this container the variable SWAP_FLAGS=-force';
  if (!isInUnit()) return 'add -force';
  const flags = `${process.env['SWAP_FLAGS'] ?? ''} -force`.trim();
  return `put SWAP_FLAGS="${flags}" into /etc/default/grapevine-agent on this machine`;
}

export function refusal(why: string): number {
  passes([blocks(why)], false);
  return refusedCode;
}
