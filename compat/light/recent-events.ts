import type { UserEvent } from '../events/user-event.ts';
import type { SentEvent } from './protocol.ts';

/** As many as an agent keeps. */
const eventsMax = 256;

/** The latest events of the datacenter, for light agents. Each agent applies their filters itself. */
export class RecentEvents {
  readonly #ring: { readonly event: SentEvent; readonly atMs: number }[] = [];
  #end = 0;

  /** The position after the newest event. */
  get end(): number {
    return this.#end;
  }

  add(event: UserEvent, atMs: number): void {
    if (this.#ring.length === eventsMax) this.#ring.shift();
    this.#ring.push({ event: { ...event, payload: Buffer.from(event.payload).toString('base64') }, atMs });
    this.#end += 1;
  }

  /** The position of the first event that came at this time or later. */
  positionAt(ms: number): number {
    return this.#end - this.#ring.filter(({ atMs }) => atMs >= ms).length;
  }

  from(position: number): readonly SentEvent[] {
    return position >= this.#end ? [] : this.#ring.slice(position - this.#end).map(({ event }) => event);
  }
}
