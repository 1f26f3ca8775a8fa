import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { consulBinary } from '../../../test/support/real-consul.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Machine, Site } from '../../../test/site/site.ts';

/** The kernel's lock on a file tells whether another run is still going on. */
const script =
  'exec 9>running; if flock -n 9; then echo "$0"; else echo "$0, beside another run"; fi >>runs; exec sleep 3600';

/** A job under `consul lock`, which ends its run when it loses the lock. */
export class Job {
  readonly key: string;
  readonly #site: Site;
  readonly #prefix: string;
  readonly #directory = mkdtempSync(join(tmpdir(), 'job-'));
  readonly #running = new Set<Machine>();

  constructor(site: Site, prefix: string) {
    [this.#site, this.#prefix, this.key] = [site, prefix, `${prefix}/.lock`];
    writeFileSync(join(this.#directory, 'runs'), '');
  }

  /** The region of each run so far. A run that began beside another one says so. */
  get runs(): readonly string[] {
    return readFileSync(join(this.#directory, 'runs'), 'utf8').split('\n').slice(0, -1);
  }

  /** Whether `consul lock` still runs at that machine, with the lock or waiting for it. */
  isAt(machine: Machine): boolean {
    return this.#running.has(machine);
  }

  /** Resolves once the job runs, at this machine or at an earlier one. */
  async contend(machine: Machine): Promise<this> {
    const words = ['lock', '-shell=false', this.#prefix, 'sh', '-c', script, machine.region];
    const env = { PATH: process.env['PATH'], ...this.#site.clientEnv(machine) };
    this.#running.add(machine);
    spawn(consulBinary(), words, { cwd: this.#directory, env, stdio: ['ignore', 'ignore', 'inherit'] }).once(
      'exit',
      () => this.#running.delete(machine),
    );
    await eventually(async () => this.runs.length > 0);
    return this;
  }
}
