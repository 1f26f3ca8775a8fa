import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ask, askJson } from './requests.ts';
import { grapevine, show } from './processes.ts';
import { check, say, sayCommand } from './terminal.ts';

/** What the exit codes of `report diff` mean. */
const meanings: Readonly<Record<number, string>> = {
  0: 'no regression',
  1: 'something got worse, as it does when a gateway was away',
  3: 'not comparable, and it says why',
  4: 'too little data to tell',
};

/** The reports on a prefix, as JSON and as pages in one directory. */
export class Reports {
  readonly #url: string;
  readonly #place: string;

  constructor(url: string, place: string) {
    this.#url = url;
    this.#place = place;
  }

  /** How many reads were compared so far. */
  async compared(): Promise<number> {
    const { totals } = await askJson<{ readonly totals: { readonly compared: number } }>(this.#url);
    return totals.compared;
  }

  async take(name: string): Promise<void> {
    const file = join(this.#place, `${name}.json`);
    sayCommand(`curl -s '${this.#url}' > ${file}`);
    const { status, text } = await ask('GET', this.#url);
    if (status !== 200) check(false, `${status} ${text}`);
    writeFileSync(file, text);
    if ((await show(grapevine, ['report', 'show', file])) !== 0) check(false, 'the report cannot be shown');
    if ((await show(grapevine, ['report', 'html', file])) !== 0) check(false, 'no page was written');
  }

  /** Compares the reports `before` and `after`. `comparisonsMin`: the reads that each must have compared. */
  async compare(comparisonsMin: number): Promise<void> {
    const files = ['before', 'after'].map((name) => join(this.#place, `${name}.json`));
    const thresholds = join(this.#place, 'thresholds.json');
    const page = join(this.#place, 'diff.html');
    // Clients did less while a gateway was away. By default reports whose loads differ by a fifth are not compared.
    const diff = {
      loadTolerance: 0.8,
      comparisonsMin: Math.round(comparisonsMin),
      rateEffectMin: 0.02,
      shareEffectMin: 0.02,
    };
    writeFileSync(thresholds, JSON.stringify({ schema: 'readconsistency-thresholds/1', diff }));
    say('The reports before and after, by the thresholds of a demo: shares within 2 % count as the same.');
    const flags = [`-thresholds=${thresholds}`, `-html=${page}`];
    const code = await show(grapevine, ['report', 'diff', ...flags, ...files]);
    check(
      Object.hasOwn(meanings, code),
      `Exit code ${code}: ${meanings[code]}. Both curves over each other: ${page}`,
    );
  }
}
