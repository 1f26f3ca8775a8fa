import { constants, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { uptime } from 'node:os';
import { join } from 'node:path';
import type { AgentConfig } from '../config/agent-config.ts';

export const lastRunFile = 'last-run';

const markMs = 1000;
/** A host can fail 8.5 s after its agent's end, and the last mark is up to a second older than that end. */
const restartMsMax = 9000;
const markBytes = 80;

/** Notes every second that the agent runs, so that its next start can tell a short restart from a reboot or an outage. */
export class LastRun {
  /** For how long the agent was away. Undefined: it has only restarted, so its node has neither failed nor left. */
  readonly outageMs: number | undefined;
  readonly #file: string | undefined;
  readonly #boot = textOf('/proc/sys/kernel/random/boot_id')?.trim() ?? 'unknown';
  #timer: NodeJS.Timeout | undefined;
  #writing: Promise<void> | undefined;

  constructor({ dataDir, stateInMemory }: Pick<AgentConfig, 'dataDir' | 'stateInMemory'>) {
    this.#file = stateInMemory || dataDir === undefined ? undefined : join(dataDir, lastRunFile);
    const mark = this.#file && textOf(this.#file);
    // A new data directory has no mark, and neither has one of a release before 0.7, whose locks may depend on checks.
    if (mark === undefined) return;
    const [boot, upMs, wallMs] = mark.split(' ');
    const awayMs = Math.round(uptime() * 1000) - Number(upMs);
    if (boot === this.#boot && awayMs >= 0 && awayMs < restartMsMax) return;
    this.outageMs = Math.abs(Date.now() - (Number(wallMs) || 0));
  }

  start(): void {
    this.#timer ??= setInterval(() => void this.#mark(this.#boot), markMs).unref();
    void this.#mark(this.#boot);
  }

  async stop(hasLeft: boolean): Promise<void> {
    if (this.#timer === undefined) return;
    clearInterval(this.#timer);
    await this.#writing;
    if (hasLeft) await this.#mark('left');
  }

  /** Writes in place, which needs no room on the disk. After a failed write the next start assumes an outage. */
  async #mark(boot: string): Promise<void> {
    if (this.#file === undefined) return;
    const mark = `${boot} ${Math.round(uptime() * 1000)} ${Date.now()}`.padEnd(markBytes);
    this.#writing ??= writeFile(this.#file, mark, {
      flag: constants.O_WRONLY | constants.O_CREAT,
      mode: 0o600,
    })
      .catch(() => undefined)
      .finally(() => (this.#writing = undefined));
    await this.#writing;
  }
}

function textOf(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return undefined;
  }
}
