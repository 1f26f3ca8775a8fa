import type { TailReader } from './reader/tail-reader.ts';
import { duration } from '../../compat/cli/terminal/format.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { gatewayKey } from '../consul/rules/gateway-keys.ts';
import { Task } from '../../src/kernel/task.ts';

/** A value that was written to Consul and has not been read back yet. */
interface Sent {
  readonly value: string;
  readonly atMs: number;
  /** When Consul acknowledged it. */
  writtenAtMs: number | undefined;
}

/** Consul should show an acknowledged value within this many periods. Guess: that is longer than an election. */
const unseenMax = 6;

/** Measures the replication lag: writes a key at Consul regularly, and times how long this gateway takes to see the value. */
export class Canary {
  readonly #gateway: GatewayPort;
  readonly #reader: TailReader;
  readonly #signal: AbortSignal;
  readonly #everyMs: number;
  readonly #key: string;
  /** The lag of the last value. Undefined: no value has arrived yet, or the token may not write the key. */
  lagMs: number | undefined;
  mayWrite: boolean | undefined;
  #sent: Sent | undefined;
  #writes = 0;
  /** The index for the next blocking query. */
  #index = 0;

  constructor(gateway: GatewayPort, reader: TailReader, signal: AbortSignal, everyMs: number) {
    this.#gateway = gateway;
    this.#reader = reader;
    this.#signal = signal;
    this.#everyMs = everyMs;
    this.#key = gatewayKey.canary(gateway.nodeName);
  }

  /** For how many milliseconds a written value has not been seen. 0: all values have been seen. */
  get openMs(): number {
    return this.#sent === undefined ? 0 : this.#gateway.clock.monoMs() - this.#sent.atMs;
  }

  /** Why Consul does not show a value that it has acknowledged. Undefined: it shows all values. */
  get uncertainty(): string | undefined {
    const since = this.#sent?.writtenAtMs;
    const ms = since === undefined ? 0 : this.#gateway.clock.monoMs() - since;
    if (ms < unseenMax * this.#everyMs) return undefined;
    return (
      `Consul accepted ${this.#key} ${duration(ms)} ago, and does not show it: does the token of this gateway have ` +
      'permission to read it?'
    );
  }

  async run(): Promise<void> {
    const retryMs = this.#everyMs;
    const writer = new Task(this.#gateway.clock, { round: () => this.#write(), retryMs });
    const watcher = new Task(this.#gateway.clock, { round: () => this.#watch(), retryMs });
    await Promise.all([writer.runUntil(this.#signal), watcher.runUntil(this.#signal)]);
  }

  async #write(): Promise<number> {
    const { clock } = this.#gateway;
    if (this.mayWrite === false) return Infinity;
    if (this.#sent !== undefined) return this.#everyMs;
    this.#writes += 1;
    const sent: Sent = {
      value: `${clock.fleetMs()} ${this.#writes}`,
      atMs: clock.monoMs(),
      writtenAtMs: undefined,
    };
    this.#sent = sent;
    try {
      this.mayWrite = await this.#reader.put(this.#key, sent.value);
      sent.writtenAtMs = clock.monoMs();
      if (!this.mayWrite) this.#sent = undefined;
    } catch {
      this.#sent = undefined;
    }
    return this.#everyMs;
  }

  async #watch(): Promise<number> {
    if (this.mayWrite === false) return Infinity;
    const waiting = { index: this.#index, waitMs: 4 * this.#everyMs };
    // If this read fails, the next one does not block.
    this.#index = 0;
    const read = await this.#reader.get(this.#key, { waiting, signal: this.#signal });
    if (read.kind === 'denied') return this.#everyMs;
    this.#index = read.meta.index ?? 0;
    if (read.entry === null) return this.#everyMs / 10;
    if (Buffer.from(read.entry.value).toString() === this.#sent?.value) {
      this.lagMs = this.#gateway.clock.monoMs() - this.#sent.atMs;
      this.#sent = undefined;
    }
    return 0;
  }
}
