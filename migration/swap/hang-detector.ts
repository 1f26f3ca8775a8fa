import { connect, type Socket } from 'node:net';

/** Looks are counted, and not time, so that a stall of this process is not taken for a hang of the other. */
const looksPerProbe = 4;

/** Finds a Consul process that hangs. The kernel still accepts a connection to its gossip port, but nothing closes that. */
export class HangDetector {
  readonly #address: { readonly host: string; readonly port: number };
  #socket: Socket | undefined;
  #looks = 0;

  constructor(host: string, port: number) {
    this.#address = { host, port };
  }

  /** To be called every second. */
  hangs(): boolean {
    if (this.#looks++ % looksPerProbe !== 0) return false;
    const isIgnored = this.#socket?.readyState === 'readOnly';
    this.#socket?.destroy();
    // A connection that fails proves nothing: the process may be starting.
    this.#socket = isIgnored
      ? undefined
      : connect(this.#address)
          .on('error', () => undefined)
          .unref()
          .resume()
          .end();
    return isIgnored;
  }
}
