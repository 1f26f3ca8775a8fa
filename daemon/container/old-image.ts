import { existsSync, lstatSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { hostCanary } from '../../migration/swap/container.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';

// A container's volume may meet the site's old image again, which has only Consul and knows nothing of the swap.

const refusalText = `Grapevine wrote this file, because a Consul server does not start while it exists.

The gateways own this datacenter's data, and the data in raft/ is outdated. Start the image with Grapevine again.
Before "grapevine migrate finish" you can return to Consul: run "grapevine migrate run -to shadow", and then change the image.
Delete this file only if that rollback was made while this server was down, or if you accept the loss of all later writes.
`;

/**
 * Consul accepts the refusal's name only if `stat` says "no such file". For this path it says so to a process whose standard input is a
 * directory, as that of the Consul behind the gateway is. To any other it says "not a directory".
 */
const refusalTarget = '/proc/self/fd/0/the-gateways-own-the-data';

/** Raft creates and deletes this file at each start, to test its permissions. A reload leaves it alone. */
const serverCanary = { file: 'raft/snapshots/permTest', text: '' };

export class OldImage {
  /** Each start of Consul deletes it. */
  readonly #canary: { readonly file: string; readonly text: string };
  /** While this file exists, the canary was written, and the supervisor has started no Consul since. */
  readonly #watching: string;
  /** Consul takes this name for a database of version 0.5, and as a server refuses to start or to reload. */
  readonly #refusal: string;

  /** `config`: Consul's. */
  constructor({ dataDir = '', server }: AgentConfig) {
    const { file, text } = server ? serverCanary : hostCanary;
    this.#canary = { file: join(dataDir, file), text };
    this.#watching = join(dataDir, 'grapevine-watching');
    this.#refusal = join(dataDir, 'mdb');
  }

  /** Keeps any Consul server from starting on this volume. */
  refuse(): void {
    if (!existsSync(this.#refusal)) replaceFile(this.#refusal, refusalText);
  }

  /** As `refuse`, but the Consul behind the gateway can start and reload. */
  refuseOthers(): void {
    if (lstatSync(this.#refusal, { throwIfNoEntry: false })?.isSymbolicLink() === true) return;
    const fresh = `${this.#refusal}.link`;
    rmSync(fresh, { force: true });
    symlinkSync(refusalTarget, fresh);
    renameSync(fresh, this.#refusal);
  }

  liftRefusal(): void {
    rmSync(this.#refusal, { force: true });
  }

  get isWatched(): boolean {
    return existsSync(this.#watching);
  }

  /** Whether a Consul has started since `watch`. */
  get hasRun(): boolean {
    return this.isWatched && !existsSync(this.#canary.file);
  }

  /** Call it when the supervisor's own Consul can no longer delete the canary. */
  watch(): void {
    // A host starts with a full disk too.
    if (this.isWatched && !this.hasRun) return;
    replaceFile(this.#canary.file, this.#canary.text, `${this.#watching}.canary`);
    replaceFile(this.#watching, '');
  }

  /** Call it before the supervisor starts a Consul. */
  unwatch(): void {
    rmSync(this.#watching, { force: true });
  }
}
