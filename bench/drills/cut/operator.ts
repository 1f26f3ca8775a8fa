import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import { Rng } from '../../../test/sim/lib/rng.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { shortenBypassWindow } from '../../../test/support/short-waits.ts';
import type { Machine, Site } from './site.ts';

const seed = process.env['GRAPEVINE_SEED'] ?? '1';

export const regionFlag = (name: string, machines: readonly Machine[]): string =>
  `-region ${name}=${machines.map(({ address }) => address).join()}`;

/** Types the commands that are printed, and those that these print. It answers questions with yes, and fills in addresses. */
export class Operator {
  typed = 0;
  readonly #site: Site;
  readonly #flagsOfRun: readonly string[];
  /** New machines in us, for the step that adds a region. */
  readonly #spare: readonly Machine[];
  readonly #rng = new Rng(seed);

  constructor(site: Site, spare: readonly Machine[], flagsOfRun: readonly string[]) {
    [this.#site, this.#spare, this.#flagsOfRun] = [site, spare, flagsOfRun];
  }

  /** Types `migrate init`, and then the commands that it lists with its scripts. `down`: a host that is off during the first script. */
  async follow(init: string, down?: Machine): Promise<void> {
    const said = await this.type(init);
    // Coordinates may show the hosts of one region as two places.
    for (const line of new Set(said.match(/(?<=^ {2}\$ ).*/gm))) {
      if (line.includes('migrate init')) await this.follow(line);
      else if (!line.endsWith('.sh')) await this.type(line);
      else await this.script(line, line.endsWith('swap.sh') ? down : undefined);
    }
  }

  /** Runs a script, kills it at a moment that the seed chooses, and runs it again. Returns all that it has printed. */
  async script(line: string, down?: Machine): Promise<string> {
    console.log(`$ ${line}`);
    this.typed += 1;
    await down?.system.crash();
    // After the first two titles, each such line stands before a step or a change of a machine.
    let lines = Math.floor(this.#rng.range(3, line.includes('swap.sh') ? 7 + this.#site.servers.length : 5));
    const killed = await this.#site.runScript(line, (printed) =>
      /^(== .*|\d+ of \d+: .*|[\d.]+)$/.test(printed) && --lines === 0 ? this.#rng.range(0, 500) : undefined,
    );
    assert.equal(killed.code, -1, `"${line}" has ended before it was killed:\n${killed.stdout}`);
    console.log(
      `    With GRAPEVINE_SEED=${seed} it was killed after: ${killed.stdout.trim().split('\n').at(-1)}`,
    );
    let said = killed.stdout;
    const again = async (code: number): Promise<void> => {
      const { stdout, ...ended } = await this.#site.runScript(line);
      said += stdout;
      assert.equal(ended.code, code, `"${line}" has printed:\n${said}`);
    };
    if (down !== undefined) {
      await again(1);
      assert.ok(said.includes(`Stopped: these hosts were left out: ${down.address}`), said);
      await down.system.boot();
      await eventually(async () => (await down.api.put('/v1/kv/up')).status === 200);
    }
    await again(0);
    writeFileSync(join(must(process.argv.at(-1)), `${line.replaceAll(/\W+/g, '-')}.log`), said);
    assert.doesNotMatch(said, /has named a problem for a minute|Forced:/);
    for (const secret of Object.values(this.#site.tokens))
      assert.ok(!said.includes(secret), 'a token was printed');
    return said;
  }

  /** It waits neither 30 minutes for evidence, nor 10 after the last direct write. */
  async type(printed: string, at?: Machine): Promise<string> {
    const line = printed.replace(/-region NAME=\S+/, () => regionFlag('us', this.#spare));
    console.log(`${at?.datacenter ?? ''}$ ${line}`);
    this.typed += 1;
    const flags = line.includes('migrate run')
      ? ['-yes', ...this.#flagsOfRun]
      : line.includes('migrate finish')
        ? ['-yes']
        : [];
    const said = await this.#run([line.replace('-evidence 30m', '-evidence 5s'), ...flags].join(' '), at);
    // A region that is added after `finish` has no migration.
    if (line.includes('migrate init') && this.typed === 1)
      shortenBypassWindow(must(this.#site.servers[0]).system.path('root'));
    if (line.includes('migrate zones')) console.log(said.trimEnd().replaceAll(/^/gm, '    '));
    return said;
  }

  async #run(line: string, at?: Machine): Promise<string> {
    const { code, stdout, stderr } = await this.#site.type(line, at);
    if (code !== 0) throw new Error(`"${line}" exited with ${code}:\n${stdout.slice(-3000)}${stderr}`);
    return stdout + stderr;
  }
}
