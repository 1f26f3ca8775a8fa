import { eventReaches, type EventReceiver, type UserEvent } from './user-event.ts';
import { unpooled } from '../wire/unpooled.ts';
import { SeenEvents } from './seen-events.ts';

/** Topic that reads of the event list depend on. */
export const eventsTopic = 'events';

/** Number of events kept, as in Consul. */
const eventsMax = 256;

export interface KeptTime {
  read(): number;
  write(time: number): void;
}

export interface EventLogOptions {
  /** If omitted: the Lamport time starts again with the process. */
  readonly keptTime?: KeptTime | undefined;
  /** What the filters of an event are matched against. Called for each event. */
  readonly here: () => EventReceiver;
  /** Sends an event that was fired at this gateway to all other gateways. */
  readonly tell?: (event: UserEvent) => void;
  /** Called when the list has changed, so that reads with the topic `eventsTopic` are evaluated again. */
  readonly onChange: () => void;
  /** Called with every event, also if its filters exclude this node. */
  readonly onReceived?: (event: UserEvent) => void;
}

/**
 * The latest events that reached this agent. They are kept in memory only, as in Consul.
 *
 * Handlers skip old events by their `LTime`. So each event gets a higher one than all before it at this agent, also if its sender's clock
 * is behind, as after a restart or a rollback.
 */
export class EventLog {
  readonly #options: EventLogOptions;
  readonly #ring: UserEvent[] = [];
  readonly #seen = new SeenEvents();
  /** Lamport clock. As in Serf, it starts at 1 and is advanced before each use. */
  #clock: number;

  constructor(options: EventLogOptions) {
    this.#options = options;
    this.#clock = Math.max(1, options.keptTime?.read() ?? 0);
  }

  /** Delivers an event to this gateway and all others. */
  fire(event: UserEvent): void {
    this.receive(event);
    this.#options.tell?.({ ...event, lTime: event.lTime || this.#clock });
  }

  /** Later events get a higher time than this one. */
  witness(lTime: number): void {
    if (!(lTime > this.#clock)) return;
    this.#clock = lTime;
    this.#options.keptTime?.write(lTime);
  }

  /** Takes an event in, once. If its filters exclude this gateway, it only advances the clock. */
  receive(given: UserEvent): void {
    if (!this.#seen.add(given.id)) return this.#repeated(given);
    this.witness(Math.max(given.lTime, this.#clock + 1));
    const event = { ...given, lTime: this.#clock, payload: unpooled(given.payload) };
    this.#options.onReceived?.(event);
    if (!eventReaches(event, this.#options.here())) return;
    if (this.#ring.length === eventsMax) this.#ring.shift();
    this.#ring.push(event);
    this.#options.onChange();
  }

  /** Consul's own copy of an event can arrive second. */
  #repeated({ id, lTime, isFromConsul }: UserEvent): void {
    this.witness(lTime);
    const at = this.#ring.findIndex((each) => each.id === id);
    const listed = this.#ring[at];
    if (listed !== undefined && isFromConsul === true) this.#ring[at] = { ...listed, isFromConsul };
  }

  /** Oldest first; with a name, only events of exactly that name. */
  list(name = ''): readonly UserEvent[] {
    return name === '' ? [...this.#ring] : this.#ring.filter((event) => event.name === name);
  }
}
