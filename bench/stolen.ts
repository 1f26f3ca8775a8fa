import { readFileSync } from 'node:fs';

/** A virtual machine shares its host. Answers how to print what share of the processor time others have taken from now on. */
export function watchStolenTime(): () => void {
  const before = ticks();
  return () => {
    const spent = ticks().map((now, nth) => now - (before[nth] ?? 0));
    const share = (spent.at(-1) ?? 0) / spent.reduce((sum, each) => sum + each, 0);
    const advice = share > 0.01 ? ' The figures are not reliable: run it again.' : '';
    console.log(
      `\nOther machines of the host took ${(100 * share).toFixed(1)} % of the processor time.${advice}`,
    );
  };
}

/** User, nice, system, idle, waiting for the disk, two kinds of interrupts, and stolen. */
function ticks(): readonly number[] {
  return readFileSync('/proc/stat', 'utf8').split(/\s+/).slice(1, 9).map(Number);
}
