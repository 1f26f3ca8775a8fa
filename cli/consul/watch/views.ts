import { Misuse } from '../../../compat/client/failure.ts';
import type { JsonObject, JsonValue } from '../../../compat/wire/go-json.ts';

export interface WatchFlags {
  readonly filter?: string;
  readonly key?: string;
  readonly name?: string;
  readonly passingonly?: boolean;
  readonly prefix?: string;
  readonly service?: string;
  readonly shell?: boolean;
  readonly stale?: boolean;
  readonly state?: string;
  readonly tag?: readonly string[];
  readonly type?: string;
}

/** What a watch reads, and what of the response it hands to its command. */
export interface View {
  readonly path: string;
  readonly query?: Readonly<Record<string, string | readonly string[] | undefined>>;
  /** A response with status 404 is `null`. `before` is the response before it. */
  shown(answer: JsonValue, before: JsonValue | undefined): JsonValue;
}

export function viewOf(flags: WatchFlags): View {
  const make = Object.hasOwn(views, flags.type ?? '') ? views[flags.type ?? ''] : undefined;
  if (make === undefined) throw new Misuse(`Unsupported watch type: ${flags.type}`);
  const view = make(flags);
  const unused = Object.entries(typesOfFlag).filter(
    ([name, types]) => isGiven(flags, name) && !types.includes(flags.type ?? ''),
  );
  if (unused.length > 0) throw new Misuse(`Invalid parameters: [${unused.map(([name]) => name).join(' ')}]`);
  return { ...view, query: { ...view.query, filter: flags.filter || undefined } };
}

/** The types of watches that take each flag. */
const typesOfFlag: Readonly<Record<string, readonly string[]>> = {
  filter: ['services', 'nodes', 'service', 'checks'],
  key: ['key'],
  name: ['event'],
  passingonly: ['service'],
  prefix: ['keyprefix'],
  service: ['service', 'checks'],
  stale: ['key', 'keyprefix', 'services', 'nodes', 'service', 'checks'],
  state: ['checks'],
  tag: ['service'],
};

function isGiven(flags: WatchFlags, name: string): boolean {
  const value = flags[name as keyof WatchFlags];
  return name === 'passingonly' ? value !== undefined : Boolean(value);
}

export const watchTypes = ['key', 'keyprefix', 'services', 'nodes', 'service', 'checks', 'event'];

const same = (answer: JsonValue): JsonValue => answer;

const views: Readonly<Record<string, (flags: WatchFlags) => View>> = {
  key: ({ key = '' }) => {
    if (key === '') throw new Misuse('Must specify a single key to watch');
    return {
      path: kvPath(key),
      shown: (answer) => (Array.isArray(answer) ? entry(answer[0] as JsonObject) : null),
    };
  },
  keyprefix: ({ prefix = '' }) => {
    if (prefix === '') throw new Misuse('Must specify a single prefix to watch');
    return {
      path: kvPath(prefix),
      query: { recurse: '' },
      shown: (answer) => (Array.isArray(answer) ? answer.map((each) => entry(each as JsonObject)) : null),
    };
  },
  services: () => ({ path: '/v1/catalog/services', shown: same }),
  nodes: () => ({ path: '/v1/catalog/nodes', shown: same }),
  service: ({ service = '', tag, passingonly }) => {
    if (service === '') throw new Misuse('Must specify a single service to watch');
    return {
      path: `/v1/health/service/${encodeURIComponent(service)}`,
      query: { tag, ...(passingonly === true ? { passing: '1' } : {}) },
      shown: same,
    };
  },
  checks: ({ service = '', state = '' }) => {
    if (service !== '' && state !== '') throw new Misuse('Cannot specify service and state');
    return {
      path:
        service === ''
          ? `/v1/health/state/${encodeURIComponent(state === '' ? 'any' : state)}`
          : `/v1/health/checks/${encodeURIComponent(service)}`,
      shown: same,
    };
  },
  event: ({ name }) => ({ path: '/v1/event/list', query: { name }, shown: newEvents }),
};

function kvPath(key: string): string {
  return `/v1/kv/${key.replace(/^\//, '').split('/').map(encodeURIComponent).join('/')}`;
}

/** As Consul's command writes entries: with a session always, in this order. */
function entry(row: JsonObject): JsonObject {
  const { Key, CreateIndex, ModifyIndex, LockIndex, Flags, Value, Session = '' } = row;
  return { Key, CreateIndex, ModifyIndex, LockIndex, Flags, Value, Session } as JsonObject;
}

/** The list holds old events too: those that were not there before are new. */
function newEvents(answer: JsonValue, before: JsonValue | undefined): JsonValue {
  if (!Array.isArray(answer) || !Array.isArray(before)) return answer;
  const last = (before.at(-1) as JsonObject | undefined)?.['ID'];
  return answer.slice(answer.findIndex((event) => (event as JsonObject)['ID'] === last) + 1);
}
