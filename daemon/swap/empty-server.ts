import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { foundAgain, isAskedToFoundAgain, isFoundedAgain } from '../../compat/fleet/founding.ts';
import { isFinished, ownsData } from '../../migration/ports/is-over.ts';
import { isSupervised } from '../../migration/swap/container.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { isUnitFinished } from '../../migration/swap/server/consul-units.ts';
import type { ServerFiles } from '../../migration/swap/server/server-files.ts';
import type { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import type { ServerParts } from '../gateway/server-hooks.ts';

// A server that starts without Consul and without data: a new machine, or a new disk.
//
// Promise: it serves no client while a migration is under way, and founds no datacenter by itself. It cannot tell the loss of all
// servers from a partition, and a silent Consul proves nothing.
//
// Mechanism: it only joins, with closed client ports. The replicated state then says whether the migration is finished. After the loss of
// all servers the operator asks one of them to found, and the others take part once they see that.

/** What a gateway does next. */
export type Admission =
  | { readonly kind: 'wait' | 'serve' }
  /** `inspect`: it starts again, as the first round of a swap. */
  | { readonly kind: 'inspect' | 'refuse'; readonly why: string };

const hintEveryMs = 30_000;

/** Consul's data may be all that is left of an unfinished migration. A server that has it takes no part in a new datacenter. */
export function foundingProblem(files: ServerFiles, record: SwapRecord): string | undefined {
  const raft = join(files.consul.dataDir ?? '', 'raft');
  return record.read() === undefined && !isUnitFinished() && existsSync(raft)
    ? `${raft} has the data of a Consul server. If its migration is not finished, start Consul. Otherwise move that directory away`
    : undefined;
}

export class EmptyServer {
  readonly #files: ServerFiles;
  readonly #record: SwapRecord;
  readonly #log: Log;
  #hintedMs = -Infinity;
  #stopFounding: (() => void) | undefined;

  constructor(files: ServerFiles, record: SwapRecord, log: Log) {
    this.#files = files;
    this.#record = record;
    this.#log = log;
  }

  async look(parts: Pick<ServerParts, 'fleet' | 'store'>): Promise<Admission> {
    const { fleet, store } = parts;
    if (this.#record.read() === undefined && (await isListening(this.#files.front)))
      return {
        kind: 'inspect',
        why: 'Consul has started on this server. Start the gateway again, so that it checks Consul',
      };
    this.#record.isWaiting = fleet.machine.cluster === '';
    if (this.#record.isWaiting) {
      this.#awaitFounding(parts);
      return { kind: 'wait' };
    }
    this.#record.asksToFound = false;
    if (this.#record.read() !== undefined) return { kind: 'serve' };
    if (!fleet.port.isComplete) return { kind: 'wait' };
    if (isFoundedAgain(fleet)) {
      const why = foundingProblem(this.#files, this.#record);
      return why === undefined ? { kind: 'serve' } : { kind: 'refuse', why };
    }
    const isOver = (): boolean =>
      isFinished({
        phases: { rules: phaseRules(store), source: migrationSource(store) },
        gateway: { view: store },
      });
    if (isOver()) return { kind: 'serve' };
    // The data of an earlier attempt may be outdated.
    const current = await fleet.port.confirm({ kind: 'prefix', prefix: '' });
    if (isOver()) return { kind: 'serve' };
    if (current.kind === 'unconfirmed') {
      this.#hint(`this server waits to hear whether the migration is finished: ${current.reason}`);
      return { kind: 'wait' };
    }
    if (isSupervised()) {
      this.#record.doesConsulOwnData = !ownsData({ rules: phaseRules(store) });
      if (!this.#record.doesConsulOwnData)
        return {
          kind: 'refuse',
          why: 'this server has no data, and its Consul would serve clients although the gateways own the data. Run "grapevine migrate finish" or "grapevine migrate run -to shadow" on another server',
        };
    }
    return {
      kind: 'refuse',
      why: 'the migration is not finished, so Consul must run on this server. Start Consul, or run "grapevine migrate finish" on another server first',
    };
  }

  stop(): void {
    this.#stopFounding?.();
  }

  #awaitFounding(parts: Pick<ServerParts, 'fleet' | 'store'>): void {
    if (this.#stopFounding !== undefined) return;
    const isAsked = this.#files.gateway.bootstrapExpect >= 2 && isAskedToFoundAgain(parts.fleet);
    const problem = isAsked ? foundingProblem(this.#files, this.#record) : undefined;
    if (problem === undefined && (this.#record.asksToFound || isAsked)) {
      this.#log.info({}, 'an operator has asked to found the datacenter again');
      this.#stopFounding = foundAgain(parts.fleet, parts.store, this.#files.gateway, this.#log);
    } else if (problem !== undefined)
      this.#hint(`this server does not found the datacenter with the others: ${problem}`);
    else
      this.#hint(
        'this server has no data, and Consul does not run on it. It serves once it has joined gateways whose migration is finished. ' +
          'Before that end, start Consul. If all servers have lost their data, run "sudo grapevine swap -found" on one of them (docs/backup-and-restore.md)',
      );
  }

  #hint(text: string): void {
    if (performance.now() - this.#hintedMs <= hintEveryMs) return;
    this.#hintedMs = performance.now();
    this.#log.warn({}, text);
  }
}
