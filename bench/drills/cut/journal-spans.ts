import type { SystemdHost } from '../../../test/site/systemd-host.ts';

export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/** From each line of the machine's journal that matches `begin`, to the next one that matches `end`. */
export async function spansIn(
  { system }: { readonly system: Pick<SystemdHost, 'run'> },
  begin: string,
  end: string,
): Promise<readonly Span[]> {
  const journal = await system.run('journalctl --sync; journalctl --output=short-unix');
  const span = new RegExp(`^([\\d.]+ .*)(?:${begin})[^]*?^([\\d.]+ .*)(?:${end})`, 'gm');
  return [...journal.matchAll(span)].map(([, from = '', to = '']) => ({
    fromMs: timeOf(from),
    toMs: timeOf(to),
  }));
}

/** The journal notes when it has read a line, which is late on a busy machine. So the time in the line comes first. */
function timeOf(line: string): number {
  return Date.parse(/\S+T[\d:.]+Z/.exec(line)?.[0] ?? '') || Number.parseFloat(line) * 1000;
}
