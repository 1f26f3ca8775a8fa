import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Report } from '../../migration/measure/report/model.ts';
import { askJson } from './requests.ts';
import { capture, grapevine, show } from './processes.ts';
import { check, sayCommand } from './terminal.ts';

/** The evidence that the demo accepts in place of a day. */
export const evidence = '10s';

/** The reports on a prefix, as JSON and as pages in one directory. */
export class Reports {
  readonly #url: string;
  readonly #prefix: string;
  readonly #place: string;

  /** `url`: of a gateway. */
  constructor(url: string, prefix: string, place: string) {
    this.#url = url;
    this.#prefix = prefix;
    this.#place = place;
  }

  /** The report as it is now, without probes or waiting. */
  peek(): Promise<Report> {
    return askJson(`${this.#url}/v1/grapevine/migration/report?prefix=${encodeURIComponent(this.#prefix)}`);
  }

  /** Fetches, saves and shows a report, which must end in `verdict`. */
  async take(name: string, verdict: 'equal' | 'different'): Promise<void> {
    const file = join(this.#place, `${name}.json`);
    const page = `-html=${join(this.#place, `${name}.html`)}`;
    const args = ['migrate', 'report', this.#prefix, `-evidence=${evidence}`, '-reveal', page, '-json'];
    sayCommand(`grapevine ${args.join(' ')} > ${file}`);
    const { code, output } = await capture(grapevine, [...args, '-settle=30s', `-http-addr=${this.#url}`]);
    if (code !== 0) return check(false, output);
    writeFileSync(file, output);
    await show(grapevine, ['report', 'show', file]);
    const { result } = (JSON.parse(output) as Report).verdict;
    check(result === verdict, `The verdict is ${result.toUpperCase()}.`);
  }

  /** Compares the reports `before` and `after`. */
  async compare(): Promise<void> {
    const files = ['before', 'after'].map((name) => join(this.#place, `${name}.json`));
    const page = join(this.#place, 'diff.html');
    const code = await show(grapevine, ['report', 'diff', `-html=${page}`, ...files]);
    check(code === 1, `Exit code ${code}: the diff names the fault. As a page: ${page}`);
  }
}
