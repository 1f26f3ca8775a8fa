import type { Socket } from 'node:net';

const pingAfterMs = 5000;
/** A connection without any byte for this long is closed. */
export const connectionSilenceMsMax = 10_000;
/** A ping has had a heartbeat's time by then. */
const doubtAfterMs = 7000;
const graceMs = 1000;

/**
 * Closes a connection that a firewall or NAT has dropped silently. It acts only when the gateway responds on another connection:
 * if the gateway itself is slow, a new connection would not help, and the writes on this one would fail.
 */
export class Silence {
  readonly #socket: Socket;
  readonly #ping: () => void;
  #heardMs = performance.now();
  #deadline: NodeJS.Timeout | undefined;

  constructor(socket: Socket, ping: () => void) {
    this.#socket = socket;
    this.#ping = ping;
    socket.on('data', () => {
      this.#heardMs = performance.now();
      clearTimeout(this.#deadline);
      this.#deadline = undefined;
    });
  }

  heardElsewhere(): void {
    const silentMs = performance.now() - this.#heardMs;
    if (silentMs < pingAfterMs || this.#deadline !== undefined) return;
    this.#ping();
    if (silentMs < doubtAfterMs) return;
    // After a stall of this process, timers run before the bytes that have arrived are read.
    const close = (): unknown => setImmediate(() => this.#deadline && this.#socket.destroy());
    this.#deadline = setTimeout(close, Math.max(connectionSilenceMsMax - silentMs, graceMs)).unref();
  }
}
