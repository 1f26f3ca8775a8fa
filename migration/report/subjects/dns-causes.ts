import { LRUCache } from 'lru-cache';
import { heartbeatMs } from '../../../compat/light/protocol.ts';
import type { Asker } from '../../../compat/wire/response-counts.ts';
import { copyOf, nameLengthMax } from './examples.ts';
import type { Detail } from './outcomes.ts';
import { flat } from '../../../src/kernel/flat-text.ts';

interface DnsCause {
  readonly detail: Detail;
  readonly asker: Asker;
  readonly untilMs: number;
}

/** A light agent reuses a read for a second, and sends its counts with the next heartbeat, which may be late. */
const validMs = 1000 + 2 * heartbeatMs;
const bytesMax = 2 * 1024 * 1024;

/**
 * A light agent counts its DNS answers without names or causes. The gateway sees those in the reads behind the answers, and gives
 * the cause of a read to all answers with that outcome which the host counts next.
 */
export class DnsCauses {
  readonly #latest = new LRUCache<string, DnsCause>({ maxSize: bytesMax });
  readonly #fleetMs: () => number;

  constructor(fleetMs: () => number) {
    this.#fleetMs = fleetMs;
  }

  note({ host, service = '' }: Asker, outcome: string, detail: Detail): void {
    // A deleted service or a typing error must not explain the loss of another name.
    const existing = this.of(host, outcome)?.detail;
    if ((detail === 'deleted' || detail === 'never') && (existing === 'hidden' || existing === 'vanished'))
      return;
    const name = copyOf(service.slice(0, nameLengthMax));
    const cause = {
      detail,
      asker: { host: '', service: name || undefined },
      untilMs: this.#fleetMs() + validMs,
    };
    this.#latest.set(flat(`${host} ${outcome}`), cause, { size: 2 * (host.length + name.length) + 200 });
  }

  of(host: string, outcome: string): DnsCause | undefined {
    const cause = this.#latest.get(`${host} ${outcome}`);
    return cause !== undefined && this.#fleetMs() <= cause.untilMs ? cause : undefined;
  }
}
