import { compileGoRegexp, newRegexpBudget, type RegexpBudget } from '../filter/go-regexp.ts';

/** A user event: a name and a small payload, delivered to all nodes that its filters match. */
export interface UserEvent {
  readonly id: string;
  readonly name: string;
  readonly payload: Uint8Array;
  /** Regular expressions (RE2); '' matches everything. */
  readonly nodeFilter: string;
  readonly serviceFilter: string;
  readonly tagFilter: string;
  /** Version of the event's format. Events of other versions than 1 are ignored. */
  readonly version: number;
  /** Lamport time of the event; 0 until it is fired. */
  readonly lTime: number;
  /** It was fired at Consul, so Consul's agents have it too. */
  readonly isFromConsul?: boolean | undefined;
}

/** What filters are matched against: the node's name and the services of its agent. */
export interface EventReceiver {
  readonly nodeName: string;
  readonly services: readonly { readonly service: string; readonly tags: readonly string[] }[];
}

/** Why Consul would refuse the event, in its words; undefined if it is valid. */
export function eventProblem(event: Omit<UserEvent, 'id' | 'version' | 'lTime'>): string | undefined {
  if (event.tagFilter !== '' && event.serviceFilter === '') {
    return 'Cannot provide tag filter without service filter';
  }
  const filters = [
    ['node', event.nodeFilter],
    ['service', event.serviceFilter],
    ['tag', event.tagFilter],
  ] as const;
  const budget = newRegexpBudget();
  for (const [name, pattern] of filters) {
    // Such a long filter is refused below, because the event is too large.
    if (pattern.length > eventBytesMax) continue;
    const problem = patternProblem(pattern, budget);
    if (problem !== undefined) return `Invalid ${name} filter: ${problem}`;
  }
  return sizeProblem(event);
}

function patternProblem(pattern: string, budget: RegexpBudget): string | undefined {
  if (pattern === '') return undefined;
  const compiled = compileGoRegexp(pattern, budget);
  if (compiled.ok) return undefined;
  const { kind, text } = compiled.error;
  return kind === 'syntax' ? text : `the regular expression ${text}`;
}

/** Serf's limit for an event (user_event_size_limit), so that it fits into a gossip packet. */
const eventBytesMax = 512;

/**
 * Checks the size as Serf does: that of the event's MessagePack form, in an envelope that repeats its name. The
 * constants are overheads of that encoding. They were checked with the largest accepted payloads on Consul 1.8.7.
 */
function sizeProblem(event: Omit<UserEvent, 'id' | 'version' | 'lTime'>): string | undefined {
  const name = utf8Length(event.name);
  const payload = event.payload.length;
  const payloadHead = payload === 0 ? 0 : payload <= 255 ? 4 : 5;
  let encoded = 48 + name + (name > 31 ? 1 : 0) + payloadHead + payload;
  for (const filter of [event.nodeFilter, event.serviceFilter, event.tagFilter]) {
    if (filter !== '') encoded += 4 + utf8Length(filter);
  }
  const serfName = 13 + name;
  const limit = `exceeds configured limit of ${eventBytesMax} bytes`;
  let problem: string | undefined;
  if (serfName + encoded > eventBytesMax) problem = `user event ${limit} before encoding`;
  else if (30 + serfName + (serfName > 31 ? 2 : 0) + encoded > eventBytesMax) {
    problem = `encoded user event ${limit} after encoding`;
  }
  if (problem === undefined) return undefined;
  return `error broadcasting event: ${problem}`;
}

function utf8Length(text: string): number {
  return new TextEncoder().encode(text).length;
}

/** Whether the filters of an event match this node and, if there is a service filter, one of its services. */
export function eventReaches(event: UserEvent, receiver: EventReceiver): boolean {
  if (event.version !== 1) return false;
  if (event.nodeFilter !== '' && !matcher(event.nodeFilter)(receiver.nodeName)) return false;
  if (event.serviceFilter === '') return true;
  const [isService, isTag] = [matcher(event.serviceFilter), matcher(event.tagFilter)];
  return receiver.services.some(
    ({ service, tags }) => isService(service) && (event.tagFilter === '' || tags.some(isTag)),
  );
}

/** A pattern that cannot be compiled matches nothing. */
function matcher(pattern: string): (text: string) => boolean {
  const compiled = compileGoRegexp(pattern);
  return (text) => compiled.ok && compiled.value.test(text);
}

/**
 * The index of an event: its id, folded to 64 bits as in Consul. So a client can continue a blocking query at
 * another agent. The index does not tell the order of events.
 */
export function eventIndex(id: string): bigint {
  const digits = id.replaceAll('-', '');
  return BigInt(`0x${digits.slice(0, 16)}`) ^ BigInt(`0x${digits.slice(16)}`);
}
