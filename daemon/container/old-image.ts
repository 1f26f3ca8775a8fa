import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { stoppedFile } from '../../migration/swap/container.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';

// A container's volume may meet the site's old image again, which has only Consul and knows nothing of the swap.

const refusalText = `Grapevine wrote this file, because a Consul server does not start while it exists.

The gateways own this datacenter's data, and the data in raft/ is outdated. Start the image with Grapevine again.
Before "grapevine migrate finish" you can return to Consul: run "grapevine migrate run -to shadow", and then change the image.
Delete this file only if that rollback was made while this server was down, or if you accept the loss of all later writes.
`;

export class OldImage {
  /** Each run of Consul writes there. */
  readonly #traces: string;
  /** Consul takes this name for a database of version 0.5, and as a server refuses to start or to reload. */
  readonly #refusal: string;
  readonly #admission: string;

  /** `config`: Consul's. */
  constructor({ dataDir = '', server }: AgentConfig) {
    this.#traces = join(dataDir, server ? 'raft' : 'serf');
    this.#refusal = join(dataDir, 'mdb');
    this.#admission = join(dataDir, stoppedFile);
  }

  /** Keeps any Consul server from starting on this volume. */
  refuse(): void {
    if (!existsSync(this.#refusal)) replaceFile(this.#refusal, refusalText);
  }

  /** For the Consul behind the gateway. */
  liftRefusal(): void {
    rmSync(this.#refusal, { force: true });
  }

  /** Call it when all programs have ended, and Consul's files are current. */
  admit(): void {
    this.liftRefusal();
    replaceFile(this.#admission, '');
  }

  /** Call it before any program starts. `onRun` is called if Consul has run since `admit`, and again after a crash within it. */
  async resume(onRun: () => void | Promise<void>): Promise<void> {
    const admittedMs = statSync(this.#admission, { throwIfNoEntry: false })?.mtimeMs ?? Infinity;
    const names = existsSync(this.#traces)
      ? readdirSync(this.#traces, { recursive: true, encoding: 'utf8' })
      : [];
    if (names.some((name) => statSync(join(this.#traces, name)).mtimeMs > admittedMs)) await onRun();
    rmSync(this.#admission, { force: true });
  }
}
