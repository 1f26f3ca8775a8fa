import { eventReaches, type EventPlace, type UserEvent } from './user-event.ts';
import { unpooled } from '../wire/unpooled.ts';
import { SeenEvents } from './seen-events.ts';

/** Topic that reads of the event list depend on. */
export const eventsTopic = 'events';

/** Number of events kept, as in Consul. */
const eventsMax = 256;

export interface EventLogOptions {
  /** What the filters of an event are matched against. Called for each event. */
  readonly here: () => EventPlace;
  /** Sends an event that was fired here to all other gateways. */
  readonly tell?: (event: UserEvent) => void;
  /** Called when the list has changed, so that reads with the topic `eventsTopic` are evaluated again. */
  readonly onChange: () => void;
  /** Called with every event, also if its filters exclude this node. */
  readonly onReceived?: (event: UserEvent) => void;
}

/** The latest events that reached this gateway. Kept in memory only, as in Consul. */
export class EventLog {
  readonly #options: EventLogOptions;
  readonly #ring: UserEvent[] = [];
  readonly #seen = new SeenEvents();
  /** Lamport clock. As in Serf, it starts at 1 and is advanced before each use. */
  #clock = 1;

  constructor(options: EventLogOptions) {
    this.#options = options;
  }

  /** Delivers an event to this gateway and all others. */
  fire(event: UserEvent): void {
    const timed = { ...event, lTime: event.lTime || this.#clock + 1 };
    this.receive(timed);
    this.#options.tell?.(timed);
  }

  /** Takes an event in, once. If its filters exclude this gateway, it only advances the clock. */
  receive(given: UserEvent): void {
    if (!this.#seen.add(given.id)) return;
    const event = { ...given, payload: unpooled(given.payload) };
    this.#clock = Math.max(this.#clock, event.lTime);
    this.#options.onReceived?.(event);
    if (!eventReaches(event, this.#options.here())) return;
    if (this.#ring.length === eventsMax) this.#ring.shift();
    this.#ring.push(event);
    this.#options.onChange();
  }

  /** Oldest first; with a name, only events of exactly that name. */
  list(name = ''): readonly UserEvent[] {
    return name === '' ? [...this.#ring] : this.#ring.filter((event) => event.name === name);
  }
}
