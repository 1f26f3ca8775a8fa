import { setTimeout as sleep } from 'node:timers/promises';
import { metricsIntervalMs } from '../../../migration/consul/rules/server-metrics.ts';
import { must } from '../../../src/kernel/assert.ts';
import { shortenBypassWindow } from '../../../test/support/short-waits.ts';
import type { Machine, Site } from './site.ts';

export const commandsIn = (output: string): readonly string[] =>
  output.match(/(?<=^ {2})(\(mkdir|ssh|until|grapevine) .*/gm) ?? [];
export const regionFlag = (name: string, machines: readonly Machine[]): string =>
  `-region ${name}=${machines.map(({ address }) => address).join()}`;

/** Types the commands that are printed, and those that these print. It answers questions with yes, and fills in addresses. */
export class Operator {
  typed = 0;
  readonly #site: Site;
  readonly #flagsOfRun: readonly string[];
  /** New machines in us, for the step that adds a region. */
  readonly #spare: readonly Machine[];
  /**
   * `migrate init` reads Consul's catalog. A migration that begins within seconds finds that request in Consul's metrics, and its
   * `finish` then waits ten minutes for that client. An operator's 30 minutes of evidence would cover that wait.
   */
  #initForgotten: Promise<unknown> | undefined;

  constructor(site: Site, spare: readonly Machine[], flagsOfRun: readonly string[]) {
    [this.#site, this.#spare, this.#flagsOfRun] = [site, spare, flagsOfRun];
  }

  async follow(line: string): Promise<void> {
    const said = await this.type(line);
    if (!/migrate (init|finish)/.test(line)) return;
    // Coordinates may show the hosts of one region as two places.
    for (const each of new Set(commandsIn(said))) await this.follow(each);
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
    if (line.includes('migrate run')) await this.#initForgotten;
    const said = await this.#run([line.replace('-evidence 30m', '-evidence 5s'), ...flags].join(' '), at);
    if (line.includes('migrate init')) this.#initForgotten = sleep(2 * metricsIntervalMs);
    // Only a Consul that cannot hand over its leadership may need a file that is written by hand.
    const setting = /first set "(.*)" in the files of each server/.exec(said)?.[1];
    if (setting !== undefined && line.includes('migrate init')) {
      console.log(`Written by hand on each server, as the command advises: ${setting}`);
      for (const { system } of this.#site.servers)
        await system.run(`echo '${setting}' >/etc/consul.d/election.hcl`);
    }
    // A region that is added after `finish` has no migration.
    if (line.includes('migrate init') && this.typed === 1)
      shortenBypassWindow(must(this.#site.servers[0]).system.path('root'));
    if (line.includes('migrate zones')) console.log(said.trimEnd().replaceAll(/^/gm, '    '));
    if (line.includes('grapevine status'))
      console.log(
        must(/^If [^]*?\n\n/m.exec(said)?.[0], said)
          .trimEnd()
          .replaceAll(/^/gm, '    '),
      );
    return said;
  }

  async #run(line: string, at?: Machine): Promise<string> {
    const { code, stdout, stderr } = await this.#site.type(line, at);
    if (code !== 0) throw new Error(`"${line}" exited with ${code}:\n${stdout.slice(-3000)}${stderr}`);
    return stdout + stderr;
  }
}
