import { spawn } from 'node:child_process';
import {
  chmodSync,
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  fsyncSync,
  lstatSync,
  mkdirSync,
  openSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { backoffMs } from '../../src/kernel/backoff.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { beatFile, isSameMember, placeholderConfig } from './placeholder-config.ts';
import { argumentsOf, outputOf, processIds, signal, statusOf, textOf } from './processes.ts';
import { HangDetector } from './hang-detector.ts';

// The placeholder is a mute Consul process that keeps the host's membership, and with it its node, sessions and locks.
//
// Promise: it runs while the light agent does, also through the light agent's restart, and ends by itself soon after that.
//
// Invariant: the host is kept exactly while the file `kept` exists. The copy of Consul's program runs only as its owner.

const beatMs = 1000;
/** Consul's servers wait about 5 s for a member. */
const restarts = { firstMs: 200, ceilingMs: 10_000 };
/** Consul takes 3 s to leave. */
const leaveMsMax = 10_000;
/** A file for each start of the light agent that has not got as far as its attachment. */
const startMarks = [1, 2, 3, 4, 5].map((n) => `start-${n}`);
const handOverMark = 'handing-over';
const logBytesMax = 1024 * 1024;

export class Placeholder {
  readonly #config: AgentConfig;
  readonly #directory: string;
  #isKept: boolean;
  #log: Log | undefined;
  #timer: NodeJS.Timeout | undefined;
  #pid: number | undefined;
  #starts = 0;
  #startedMs = -Infinity;
  #isBeating = false;

  constructor(config: AgentConfig, name = 'placeholder') {
    const dataDir = resolve(config.dataDir ?? '');
    this.#config = config;
    this.#directory = join(existsSync(dataDir) ? realpathSync(dataDir) : dataDir, name);
    this.#isKept = !config.stateInMemory && existsSync(this.#file('kept'));
  }

  /** As `prepare`, for a dry run. It uses a directory of its own, and deletes that. */
  static async tryOut(config: AgentConfig, program: string, nodeId: string): Promise<string | undefined> {
    const trial = new Placeholder(config, 'placeholder-dry-run');
    return trial.prepare(program, nodeId).finally(() => trial.remove());
  }

  /** Whether the host has kept its node at Consul. */
  get isKept(): boolean {
    return this.#isKept;
  }

  /** Copies Consul's program, and lets the copy judge its configuration. Returns why it cannot run, and then leaves nothing behind. */
  async prepare(program: string, nodeId: string): Promise<string | undefined> {
    await this.remove();
    let problem: string | undefined;
    try {
      mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
      // So gossip keys that are rotated meanwhile survive an undo.
      symlinkSync('../serf', this.#file('serf'));
      copyFileSync(program, this.#program);
      chmodSync(this.#program, 0o700);
      const copy = openSync(this.#program, 'r');
      fsyncSync(copy);
      closeSync(copy);
      replaceFile(this.#file('node-id'), nodeId);
      replaceFile(beatFile(this.#directory), '');
      this.#configure();
      const verdict = await outputOf(this.#program, 'validate', this.#file('consul.json'));
      if (!verdict.ok) problem = verdict.error;
    } catch (error) {
      problem = errorText(error);
    }
    if (problem === undefined) return undefined;
    await this.remove();
    const hint = problem.includes('EACCES') ? '. Mount the data directory without noexec' : '';
    return `the placeholder cannot run in ${this.#directory}: ${problem}${hint}`;
  }

  /** From now on every start of the light agent starts the placeholder. @throws StartupError */
  record(): void {
    replaceFile(this.#file('kept'), '');
    this.#isKept = true;
  }

  /**
   * As `keepAlive`, for an interrupted swap, which may fail again. Starts that keep failing do not keep the placeholder alive:
   * nobody runs the host's checks then, and Consul must see it fail. @throws StartupError
   */
  keepAliveWhileStarting(): void {
    if (!this.#isKept) return;
    this.assertOwner();
    const mark = startMarks.find((name) => !existsSync(this.#file(name)));
    if (mark === undefined) return;
    try {
      closeSync(openSync(this.#file(mark), 'wx'));
    } catch {
      // A start that cannot be counted keeps the placeholder alive only once it attaches.
      return;
    }
    this.#keepRunning();
  }

  /** Keeps the placeholder of a kept host running. It adopts one that runs, unless that is outdated or hangs. @throws StartupError */
  keepAlive(log?: Log): void {
    this.#log = log;
    if (!this.#isKept) return;
    this.assertOwner();
    this.#keepRunning();
    for (const name of [...startMarks, handOverMark]) rmSync(this.#file(name), { force: true });
  }

  /** @throws StartupError if the host is kept, and this is not the user of Consul's files */
  assertOwner(): void {
    if (!this.#isKept) return;
    const owner = [this.#directory, this.#program]
      .map((file) => lstatSync(file, { throwIfNoEntry: false })?.uid)
      .find((uid) => uid !== undefined && uid !== process.getuid?.());
    if (owner !== undefined) {
      throw new StartupError(
        `${this.#program} belongs to user ${owner}, and runs only as that user: start the agent with "sudo -u '#${owner}'"`,
      );
    }
  }

  #keepRunning(): void {
    if (this.#timer !== undefined) return;
    const detector = new HangDetector(this.#config.gossip.bindLan, this.#config.ports.serfLan);
    this.#timer = setInterval(() => {
      void this.#beat();
      this.#ensure();
      if (detector.hangs()) this.#replace('it hangs', false);
    }, beatMs).unref();
    const [running, wanted] = [textOf(this.#file('consul.json')), this.#configuration];
    if (running !== wanted) this.#replace('its configuration has changed', !isSameMember(running, wanted));
    void this.#beat();
    this.#ensure();
  }

  /** Unless the old process `leaves`, Consul does not notice this, and the host keeps its sessions. */
  #replace(why: string, leaves: boolean): void {
    const pids = this.#running();
    if (pids.length === 0) return;
    this.#log?.warn({ why }, 'replacing the placeholder');
    void this.#end(pids, leaves).then(() => this.#ensure());
  }

  async #end(pids: readonly number[], leaves: boolean): Promise<void> {
    let left = pids;
    for (const name of leaves ? (['SIGINT', 'SIGKILL'] as const) : (['SIGKILL'] as const)) {
      left = left.filter((pid) => signal(pid, name));
      for (const dueMs = performance.now() + leaveMsMax; left.length > 0 && performance.now() < dueMs;) {
        await delay(10);
        left = left.filter((pid) => this.#isPlaceholder(pid));
      }
    }
  }

  /** Unless a light agent calls `keepAlive` again soon, the placeholder ends, and Consul sees the host fail. */
  release(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Whether an undo is giving the membership to Consul's agent. The placeholder must not leave then, whichever process ends it. */
  get isHandingOver(): boolean {
    return existsSync(this.#file(handOverMark));
  }

  set isHandingOver(isSo: boolean) {
    if (isSo) replaceFile(this.#file(handOverMark), '');
    else rmSync(this.#file(handOverMark), { force: true });
  }

  /** Ends the placeholder. Unless it is handing over, it leaves, and Consul removes the node. */
  async leave(): Promise<void> {
    this.release();
    if (!existsSync(this.#directory)) return;
    await this.#end(this.#running(), !this.isHandingOver);
    // Its check leads a process group, which would stay for another second.
    for (const pid of processIds()) {
      const args = argumentsOf(pid);
      if (args[0] === '/bin/sh' && args[3] === beatFile(this.#directory)) signal(-pid, 'SIGKILL');
    }
  }

  /** As `leave`, permanently. */
  async remove(): Promise<void> {
    if (this.#config.dataDir === undefined) return;
    this.#isKept = false;
    rmSync(this.#file('kept'), { force: true });
    await this.leave();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  onConsulOff(): void {
    if (!this.#isKept) return;
    this.remove().then(
      () => this.#log?.info('Consul is off: the placeholder has ended, and its files are deleted'),
      (error: unknown) => this.#log?.warn({ why: errorText(error) }, "cannot delete the placeholder's files"),
    );
  }

  #file(name: string): string {
    return join(this.#directory, name);
  }

  get #program(): string {
    return this.#file('consul-placeholder');
  }

  get #arguments(): readonly string[] {
    return ['agent', `-config-file=${this.#file('consul.json')}`];
  }

  #isPlaceholder(pid: number): boolean {
    return argumentsOf(pid).join() === [this.#program, ...this.#arguments].join();
  }

  #running(): readonly number[] {
    const owner = lstatSync(this.#directory, { throwIfNoEntry: false })?.uid;
    return processIds().filter((pid) => this.#isPlaceholder(pid) && statusOf(pid, 'Uid') === owner);
  }

  get #configuration(): string {
    return placeholderConfig(this.#config, textOf(this.#file('node-id')), this.#directory);
  }

  /** The address may have changed since the last start. */
  #configure(): void {
    const text = this.#configuration;
    if (text !== textOf(this.#file('consul.json'))) replaceFile(this.#file('consul.json'), text);
  }

  /** In place, so that it needs no room on the disk. */
  async #beat(): Promise<void> {
    if (this.#isBeating) return;
    this.#isBeating = true;
    const beat = `${String(process.hrtime.bigint()).padStart(20)}\n`;
    await writeFile(beatFile(this.#directory), beat, { flag: constants.O_WRONLY | constants.O_CREAT }).catch(
      (error: unknown) => this.#log?.error({ why: errorText(error) }, 'cannot keep the placeholder alive'),
    );
    this.#isBeating = false;
  }

  #ensure(): void {
    if (this.#timer === undefined) return;
    const sinceMs = performance.now() - this.#startedMs;
    try {
      if ((statSync(this.#file('log'), { throwIfNoEntry: false })?.size ?? 0) > logBytesMax)
        truncateSync(this.#file('log'));
      if (this.#pid === undefined || !this.#isPlaceholder(this.#pid)) [this.#pid] = this.#running();
      if (this.#pid === undefined && sinceMs >= backoffMs(this.#starts, restarts)) this.#start();
      else if (this.#pid !== undefined && sinceMs > restarts.ceilingMs) this.#starts = 0;
    } catch (error) {
      this.#failed(errorText(error));
    }
  }

  #start(): void {
    this.#starts += 1;
    this.#startedMs = performance.now();
    this.#configure();
    // Consul would tell the service manager that the light agent is ready.
    const { NOTIFY_SOCKET: _, ...env } = process.env;
    const log = openSync(this.#file('log'), 'a', 0o600);
    try {
      const child = spawn(this.#program, this.#arguments, {
        detached: true,
        env,
        stdio: ['ignore', log, log],
      });
      this.#pid = child.pid;
      child.unref();
      child.once('error', (error) => this.#failed(error.message));
      child.once('exit', (code, name) => {
        if (this.#timer === undefined) return;
        this.#failed(`it ended with ${name ?? code}: see ${this.#file('log')}`);
        this.#ensure();
      });
    } finally {
      closeSync(log);
    }
  }

  #failed(why: string): void {
    this.#log?.error(
      { why },
      'the placeholder does not run, so Consul sees this host fail: starting it again',
    );
  }
}
