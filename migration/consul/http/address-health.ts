import { setMaxListeners } from 'node:events';
import { backoffMs } from '../../../src/kernel/backoff.ts';

// A cut link returns no error, so a request over it would wait until its time limit. When an address stays silent for a while, it
// is therefore probed with a request that Consul responds to at once. If the probe gets no response either, requests move to
// another address.
//
// An overloaded Consul misses probes too. Each move aborts all reads and opens new connections, which adds to its load. So when an
// address responds again soon after a missed probe, later probes get more time.

/** The value is an estimate. */
const noticeMsDefault = 750;
/** How long a probe may take: twice what the slowest links need, and the pauses of a busy machine. The value is an estimate. */
const probeMsMax = 750;
const probeTicks = 10;
/** An address that responds within `falseAlarmMs` of a missed probe was only slow. That doubles the time of probes for `patientMs`. */
const [falseAlarmMs, patientMs, patienceMax] = [15_000, 60_000, 16];
/** As `noticeMs`, for a blocking query. It is longer, because such a query is also silent when all is well. */
const blockingNoticeMs = 4000;
/** Least and greatest time until an address in trouble is probed again. */
const probeBackoff = { firstMs: 1000, ceilingMs: 10_000 };

export interface AddressHealthOptions {
  /** The number of addresses. All other methods identify an address by its position. */
  readonly count: number;
  readonly monoMs: () => number;
  /** How long an address that was sent a request may be silent before it is probed. */
  readonly noticeMs?: number | undefined;
  /** Resolves to true where the address responds, and knows a leader. */
  readonly probe: (at: number, signal: AbortSignal) => Promise<boolean>;
  readonly onChange?: (at: number, isInTrouble: boolean) => void;
}

/** A request that is under way. */
export interface WatchedRequest {
  /** Aborted when the address does not respond, and another one does. Undefined: there is no other. */
  readonly signal: AbortSignal | undefined;
  /** To be called when the request is over. */
  end(): void;
}

const unwatched: WatchedRequest = { signal: undefined, end: () => {} };

interface Address {
  heardMs: number;
  isInTrouble: boolean;
  /** When a probe that got no response in time put it in trouble. */
  missedProbeMs: number;
  isProbed: boolean;
  /** Ends the requests to it that are under way. */
  requests: AbortController;
  /** Probes since it is in trouble. */
  tries: number;
  retry: NodeJS.Timeout | undefined;
}

/** Tracks which of Consul's addresses respond. If there is only one address, it is never probed. */
export class AddressHealth {
  readonly #options: AddressHealthOptions;
  readonly #addresses: readonly Address[];
  readonly #stopping = new AbortController();
  #current = 0;
  #patience = { factor: 1, untilMs: 0 };

  constructor(options: AddressHealthOptions) {
    this.#options = options;
    this.#addresses = Array.from({ length: options.count }, () => ({
      heardMs: Number.NEGATIVE_INFINITY,
      missedProbeMs: Number.NEGATIVE_INFINITY,
      isInTrouble: false,
      isProbed: false,
      tries: 0,
      requests: sharedController(),
      retry: undefined,
    }));
  }

  /** The address to use now. */
  get current(): number {
    return this.#current;
  }

  /** All addresses in the order in which to try them: those in trouble last. */
  get order(): readonly number[] {
    const turned = this.#addresses.map((_, at) => (this.#current + at) % this.#addresses.length);
    return [...turned.filter((at) => !this.isInTrouble(at)), ...turned.filter((at) => this.isInTrouble(at))];
  }

  isInTrouble(at: number): boolean {
    return this.#addresses[at]?.isInTrouble === true;
  }

  /** To be called when the address sent any response. */
  heard(at: number): void {
    const address = this.#addresses[at] as Address;
    address.heardMs = this.#options.monoMs();
    if (!address.isInTrouble) return;
    if (address.heardMs - address.missedProbeMs < falseAlarmMs) {
      const factor = Math.min(2 * this.#patienceFactor, patienceMax);
      this.#patience = { factor, untilMs: address.heardMs + patientMs };
    }
    address.isInTrouble = false;
    address.tries = 0;
    clearTimeout(address.retry);
    this.#options.onChange?.(at, false);
    this.#moveRequests();
  }

  /** To be called when the address is certainly unreachable, for example after a refused connection. */
  failed(at: number): void {
    const address = this.#addresses[at] as Address;
    if (this.#addresses.length < 2 || address.isInTrouble || this.#stopping.signal.aborted) return;
    address.isInTrouble = true;
    this.#options.onChange?.(at, true);
    this.#moveRequests();
    this.#probeLater(at);
  }

  /** Probes the address while a request to it is not answered. */
  watch(at: number, isBlocking: boolean): WatchedRequest {
    const address = this.#addresses[at] as Address;
    if (this.#addresses.length < 2) return unwatched;
    const everyMs = isBlocking ? blockingNoticeMs : (this.#options.noticeMs ?? noticeMsDefault);
    const startedMs = this.#options.monoMs();
    const timer = setInterval(() => {
      const sinceMs = Math.max(address.heardMs, startedMs);
      if (this.#options.monoMs() - sinceMs >= everyMs * 0.9) void this.#probe(at);
    }, everyMs);
    return { signal: address.requests.signal, end: () => clearInterval(timer) };
  }

  close(): void {
    this.#stopping.abort();
    for (const { retry } of this.#addresses) clearTimeout(retry);
  }

  /**
   * As soon as any address responds, requests to failing addresses are aborted, so that they are sent again to the one that
   * works.
   */
  #moveRequests(): void {
    const healthy = this.order.find((at) => !this.isInTrouble(at));
    if (healthy === undefined) return;
    this.#current = healthy;
    for (const address of this.#addresses) {
      if (!address.isInTrouble) continue;
      const { requests } = address;
      address.requests = sharedController();
      requests.abort();
    }
  }

  /** One probe of an address at a time. */
  async #probe(at: number): Promise<void> {
    const address = this.#addresses[at] as Address;
    if (address.isProbed || this.#stopping.signal.aborted) return;
    address.isProbed = true;
    const startedMs = this.#options.monoMs();
    const late = new AbortController();
    // The limit is counted in ticks of this process, not in elapsed time, because a stalled process cannot read a response.
    let ticks = 0;
    const timer = setInterval(() => {
      ticks += 1;
      if (ticks >= probeTicks * this.#patienceFactor) late.abort();
    }, probeMsMax / probeTicks);
    const signal = AbortSignal.any([this.#stopping.signal, late.signal]);
    const responds = await this.#options.probe(at, signal).catch(() => false);
    clearInterval(timer);
    address.isProbed = false;
    if (this.#stopping.signal.aborted) return;
    if (responds) this.heard(at);
    else if (address.isInTrouble) this.#probeLater(at);
    // Another request may have been answered meanwhile.
    else if (address.heardMs < startedMs) {
      if (late.signal.aborted) address.missedProbeMs = this.#options.monoMs();
      this.failed(at);
    }
  }

  get #patienceFactor(): number {
    return this.#options.monoMs() < this.#patience.untilMs ? this.#patience.factor : 1;
  }

  #probeLater(at: number): void {
    const address = this.#addresses[at] as Address;
    const ms = backoffMs(address.tries, probeBackoff);
    address.tries += 1;
    clearTimeout(address.retry);
    address.retry = setTimeout(() => void this.#probe(at), ms);
    address.retry.unref();
  }
}

/** For a signal that many requests listen to at once. */
function sharedController(): AbortController {
  const control = new AbortController();
  setMaxListeners(0, control.signal);
  return control;
}

/** What a probe asks. It needs no permissions, and the agent serves it from memory. */
export const probePath = '/v1/status/leader';

/** Whether the response to a probe comes from an agent that can serve. Without a leader it cannot. */
export function isServing(status: number, body: string): boolean {
  return status !== 200 || !/^\s*(""|null)?\s*$/.test(body);
}
