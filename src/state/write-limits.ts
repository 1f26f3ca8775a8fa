// What one command may write, so that every other gateway can receive it. write-budget.ts enforces these limits, and
// docs/limits.md states them.

/** The longest name of a key, or of a node together with the ID of its service or check, in UTF-16 units. */
export const nameCharsMax = 65_000;

/** A group sends a command's writes in one message, which may have 72 MiB and a million values. A record has nine values. */
export const commandBytesMax = 32 * 1024 * 1024;
export const commandRecordsMax = 100_000;

/** Whether a register with this key and secondary key may not be created. */
export function hasTooLongName({ key, ix }: { readonly key: string; readonly ix: string | null }): boolean {
  return Math.max(key.length, ix?.length ?? 0) > nameCharsMax;
}

export function tooLongText(name: string): string {
  return (
    `the name that begins with ${JSON.stringify(name.slice(0, 60))} is too long: a key, the name of a service, or a node's name ` +
    `together with the ID of a service or check may have ${nameCharsMax} characters. Choose a shorter one`
  );
}

export const tooMuchText =
  `the request would write more than ${commandBytesMax / 1024 / 1024} MiB or ${commandRecordsMax} entries at once. ` +
  'Split it into several requests';
