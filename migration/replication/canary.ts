import type { TailReader } from './reader/tail-reader.ts';
import { duration } from '../../compat/cli/terminal/format.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { gatewayKey } from '../consul/rules/gateway-keys.ts';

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

  constructor(gateway: GatewayPort, reader: TailReader, signal: AbortSignal, everyMs: number) {
    this.#gateway = gateway;
    this.#reader = reader;
    this.#signal = signal;
    this.#everyMs = everyMs;
    this.#key = gatewayKey.canary(gateway.nodeName);
  }

  /** For how many milliseconds a written value has not been seen. 0: all values have been seen. */
  get openMs(): number {
    return this.#sent === undefined ? 0 : this.#gateway.monoMs() - this.#sent.atMs;
  }

  /** Why Consul does not show a value that it has acknowledged. Undefined: it shows all values. */
  get uncertainty(): string | undefined {
    const since = this.#sent?.writtenAtMs;
    const ms = since === undefined ? 0 : this.#gateway.monoMs() - since;
    if (ms < unseenMax * this.#everyMs) return undefined;
    return (
      `Consul accepted ${this.#key} ${duration(ms)} ago, and does not show it: does the token of this gateway have ` +
      'permission to read it?'
    );
  }

  async run(): Promise<void> {
    await Promise.all([this.#write(), this.#watch()]);
  }

  async #write(): Promise<void> {
    const { clock, monoMs } = this.#gateway;
    for (let count = 1; !this.#signal.aborted && this.mayWrite !== false; count += 1) {
      if (this.#sent === undefined) {
        const value = `${clock.now()} ${count}`;
        const sent: Sent = { value, atMs: monoMs(), writtenAtMs: undefined };
        this.#sent = sent;
        try {
          this.mayWrite = await this.#reader.put(this.#key, value);
          sent.writtenAtMs = monoMs();
        } catch {
          this.#sent = undefined;
        }
        if (this.mayWrite === false) this.#sent = undefined;
      }
      await clock.sleep(this.#everyMs, this.#signal);
    }
  }

  async #watch(): Promise<void> {
    const { clock, monoMs } = this.#gateway;
    let index = 0;
    while (!this.#signal.aborted && this.mayWrite !== false) {
      try {
        const waiting = { index, waitMs: 4 * this.#everyMs };
        const read = await this.#reader.get(this.#key, { waiting, signal: this.#signal });
        if (read.kind === 'denied') {
          await clock.sleep(this.#everyMs, this.#signal);
          continue;
        }
        index = read.meta.index ?? 0;
        const value = read.entry === null ? '' : Buffer.from(read.entry.value).toString();
        if (this.#sent !== undefined && value === this.#sent.value) {
          this.lagMs = monoMs() - this.#sent.atMs;
          this.#sent = undefined;
        }
        if (read.entry === null) await clock.sleep(this.#everyMs / 10, this.#signal);
      } catch {
        index = 0;
        await clock.sleep(this.#everyMs, this.#signal);
      }
    }
  }
}
