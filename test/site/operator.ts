import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Rng } from '../sim/lib/rng.ts';
import { patientFlags } from '../support/patience.ts';
import { seed } from '../support/seed.ts';
import { shortenBypassWindow } from '../support/short-waits.ts';
import { isCausedByTheDay } from './diff-verdict.ts';
import type { Machine, Site } from './site.ts';
import { Terminal } from './terminal.ts';

const unwanted = /has named a problem for a minute|Forced:|Welcome|Goodbye|\bNaN\b/;

interface Habits {
  /** For `migrate run`. */
  readonly flagsOfRun?: readonly string[];
  /** Further keys of the block `migration` in the gateways' files. */
  readonly migrationKeys?: readonly string[];
  /** Gets the failure of a script that has done its work, but has printed what it must not. By default it is thrown. */
  readonly onUnwanted?: (error: Error) => void;
}

/**
 * Types what the commands and the manual print, and answers questions with yes. It waits neither 30 minutes for evidence, nor 10
 * after the last direct write.
 */
export class Operator {
  typed = 0;
  readonly terminal: Terminal;
  readonly #site: Site;
  readonly #habits: Habits;
  readonly #rng = new Rng(seed);
  readonly #startMs = performance.now();

  constructor(site: Site, habits: Habits = {}) {
    [this.#site, this.#habits, this.terminal] = [site, habits, new Terminal(site)];
  }

  /** Jest would keep `console.log` until the end of a file. */
  report(line: string): void {
    process.stdout.write(`${Math.round((performance.now() - this.#startMs) / 1000)} s: ${line}\n`);
  }

  /** Returns the output of a printed line, which must succeed. */
  async type(printed: string, at?: Machine): Promise<string> {
    const { flagsOfRun = patientFlags, migrationKeys = [] } = this.#habits;
    const flags = [
      ...(/migrate (run|finish)/.test(printed) ? ['-yes'] : []),
      ...(printed.includes('migrate run') ? flagsOfRun : []),
    ];
    const said = await this.typeAsIs(
      [printed.replace('-evidence 30m', '-evidence 5s'), ...flags].join(' '),
      at,
    );
    // A region that is added after `finish` has no migration.
    if (printed.includes('migrate init') && this.typed === 1)
      shortenBypassWindow(this.#site.first.system.path('root'), ...migrationKeys);
    return said;
  }

  async typeAsIs(line: string, at?: Machine): Promise<string> {
    this.report(`${at?.datacenter ?? ''}$ ${line}`);
    this.typed += 1;
    const { code, stdout, stderr } = await this.terminal.type(line, at);
    if (code === 0) return stdout + stderr;
    const { machines, first } = this.#site;
    const { system } = machines.find(({ address }) => line.startsWith(`ssh ${address} `)) ?? at ?? first;
    const journal = await system.command('journalctl --output=cat --lines=40');
    throw new Error(`"${line}" exited with ${code}:\n${stdout.slice(-3000)}${stderr}\n${journal.stdout}`);
  }

  playbook(flags: string): Promise<string> {
    return this.typeAsIs(this.terminal.playbook(flags));
  }

  /**
   * Runs a script of `migrate init`, kills it at a moment that the seed chooses, and runs it again. `down`: a host that is off at
   * first. Returns all that the script has printed.
   */
  async script(line: string, down?: Machine): Promise<string> {
    const site = this.#site;
    this.report(`$ ${line}`);
    this.typed += 1;
    await down?.system.crash();
    const servers = site.serversOf(/ (dc\d)$/.exec(line)?.[1] ?? 'dc1');
    // After the first two titles, each such line stands before a step or a change of a machine.
    let lines = Math.floor(
      this.#rng.range(3, line.includes('swap.sh') ? 7 + servers.length : line.includes('undo.sh') ? 7 : 5),
    );
    const killed = await this.terminal.script(line, (printed) =>
      /^(== .*|\d+ of \d+: .*|[\d.]+)$/.test(printed) && --lines === 0 ? this.#rng.range(0, 500) : undefined,
    );
    assert.equal(killed.code, -1, `"${line}" has ended before it was killed:\n${killed.stdout}`);
    this.report(
      `With GRAPEVINE_SEED=${seed} it was killed after: ${killed.stdout.trim().split('\n').at(-1)}`,
    );
    let said = killed.stdout;
    const again = async (code: number, end: string): Promise<void> => {
      const { stdout, ...ended } = await this.terminal.script(line);
      said += stdout;
      writeFileSync(join(site.logs, `${line.replaceAll(/\W+/g, '-')}.log`), said);
      // The diff is the script's last step.
      if (!stdout.includes('Stopped: the diff has found'))
        assert.ok(ended.code === code && stdout.includes(end), `"${line}" has printed:\n${said}`);
      else if (isCausedByTheDay(stdout))
        this.report(`The operator accepts this: ${/^WORSE: .*/m.exec(stdout)?.[0]}`);
      else this.#fail(line, stdout.slice(stdout.lastIndexOf('== Comparing')));
    };
    if (down !== undefined) {
      await again(1, `Stopped: these hosts were left out: ${down.address}`);
      assert.ok(said.includes(`${down.address}: channel 0: open failed`), said);
      await down.system.boot();
      await site.untilWritable(down);
    }
    await again(0, '== Done');
    if (unwanted.test(said)) {
      // `status` begins each problem with "!".
      const shown = said.split('\n').filter((each) => unwanted.test(each) || each.startsWith('  ! '));
      this.#fail(line, shown.join('\n'));
    }
    for (const secret of Object.values(site.tokens)) assert.ok(!said.includes(secret), 'a token was printed');
    return said;
  }

  #fail(line: string, printed: string): void {
    const error = new Error(`"${line}" has printed:\n${printed}`);
    if (this.#habits.onUnwanted === undefined) throw error;
    this.#habits.onUnwanted(error);
  }
}
