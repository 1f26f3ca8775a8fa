import type { Server } from './server.ts';
import type { Seat } from './slot.ts';
import { heartbeatMs } from './timing.ts';

interface Spare {
  readonly seat: Seat;
  /** The first of its answers that came without a pause, and the last one. */
  sinceMs: number;
  heardMs: number;
}

/**
 * Servers that may get a seat. The leader sends them heartbeats, and their answers count for no majority. A server answers only
 * once it has the data of its datacenter, so an answer proves that it is reachable and can take slots.
 */
export class Spares {
  readonly #server: Server;
  #spares = new Map<string, Spare>();
  #askMs = 0;

  constructor(server: Server) {
    this.#server = server;
  }

  /** From now on, only these. */
  watch(seats: readonly Seat[]): void {
    const unheard = { sinceMs: 0, heardMs: -Infinity };
    this.#spares = new Map(seats.map((seat) => [seat.id, this.#spares.get(seat.id) ?? { seat, ...unheard }]));
  }

  /** For how long a spare has responded; undefined if it does not. */
  answeringMs(seatId: string): number | undefined {
    const { clock, presentMs } = this.#server;
    const spare = this.#spares.get(seatId);
    return spare !== undefined && clock.ms - spare.heardMs < presentMs
      ? spare.heardMs - spare.sinceMs
      : undefined;
  }

  heard(seatId: string): void {
    const spare = this.#spares.get(seatId);
    if (spare === undefined) return;
    const { ms } = this.#server.clock;
    if (this.answeringMs(seatId) === undefined) spare.sinceMs = ms;
    spare.heardMs = ms;
  }

  /** To be called with each round. */
  ask(round: number): void {
    const server = this.#server;
    if (this.#spares.size === 0 || server.clock.ms < this.#askMs) return;
    this.#askMs = server.clock.ms + heartbeatMs / 2;
    for (const { seat } of this.#spares.values())
      server.send(seat, { kind: 'offer', round, chosen: 0, acknowledged: 0, slot: null });
  }
}
