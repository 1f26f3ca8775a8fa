import { err, ok, type Result } from '../../src/kernel/result.ts';

/** The arguments of one entry of `retry_join`, by name. */
export type CloudArguments = Readonly<Record<string, string>>;

/** Clouds and programs may take this long to respond. */
export const answerMsMax = 30_000;

/** Whether an entry asks a cloud or a program for addresses, instead of having them. */
export function isDiscovery(entry: string): boolean {
  return /(^|\s)provider\s*=/.test(entry) || entry.startsWith('exec=');
}

/** What a log may say of such an entry: the others of its arguments, in whatever order, may be secrets. */
export function shownDiscovery(entry: string): string {
  if (entry.startsWith('exec=')) return entry.split(/\s/, 1)[0] ?? '';
  const args = parseArguments(entry);
  return `provider=${args.ok ? args.value['provider'] : ''}`;
}

const pair = /\s*([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|(\S*))(?=\s|$)/y;

/** Reads `provider=aws tag_key="a b" …`. The error says what cannot be read. */
export function parseArguments(entry: string): Result<CloudArguments, string> {
  const found: Record<string, string> = {};
  pair.lastIndex = 0;
  for (let end = 0; end < entry.trimEnd().length; end = pair.lastIndex) {
    const match = pair.exec(entry);
    if (match === null) return err(`not of the form name=value: ${JSON.stringify(entry.slice(end).trim())}`);
    const [, name = '', quoted, plain = ''] = match;
    found[name] = quoted === undefined ? plain : quoted.replaceAll(/\\(.)/g, '$1');
  }
  return ok(found);
}
