import { parseGoDuration, nsPerMs } from '../wire/go-duration.ts';
import type { JsonObject, JsonValue } from '../wire/go-json.ts';
import type { Settings } from './settings.ts';

export type WatchType =
  | 'key'
  | 'keyprefix'
  | 'services'
  | 'nodes'
  | 'service'
  | 'checks'
  | 'event'
  | 'agent_service';

export type WatchHandler =
  /** A program with its arguments. */
  | { readonly kind: 'program'; readonly args: readonly string[] }
  /** A line for the shell. */
  | { readonly kind: 'shell'; readonly script: string }
  | {
      readonly kind: 'http';
      readonly url: string;
      readonly method: string;
      readonly header: Readonly<Record<string, readonly string[]>>;
      readonly timeoutMs: number;
      readonly tlsSkipVerify: boolean;
    };

/** One of `watches`: what to look at, and who is told of its changes. */
export interface WatchConfig {
  readonly type: WatchType;
  readonly datacenter: string;
  readonly token: string;
  /** The parameters of this type. Lists have one value or more. */
  readonly given: Readonly<Record<string, string | boolean | readonly string[]>>;
  readonly handler: WatchHandler;
}

type Kind = 'text' | 'texts' | 'flag';

/** The parameters of each type; `!` marks the required ones. */
const parameters: Readonly<Record<WatchType, Readonly<Record<string, Kind>>>> = {
  key: { 'key!': 'text', stale: 'flag' },
  keyprefix: { 'prefix!': 'text', stale: 'flag' },
  services: { stale: 'flag', filter: 'text' },
  nodes: { stale: 'flag', filter: 'text' },
  service: { 'service!': 'text', tag: 'texts', passingonly: 'flag', stale: 'flag', filter: 'text' },
  checks: { service: 'text', state: 'text', stale: 'flag', filter: 'text' },
  event: { name: 'text' },
  agent_service: { 'service_id!': 'text' },
};

/** As Consul, an agent with an invalid watch does not start. The texts are Consul's. */
export function resolveWatches(settings: Settings): readonly WatchConfig[] {
  return (settings.set.watches ?? []).flatMap((watch, i) => {
    const read = new WatchReader(watch as JsonObject);
    const config = read.watch();
    for (const problem of read.problems) settings.reject('watches', `watches[${i}]: ${problem}`);
    return read.problems.length === 0 && config !== undefined ? [config] : [];
  });
}

class WatchReader {
  readonly problems: string[] = [];
  readonly #left: Map<string, JsonValue>;

  constructor(watch: JsonObject) {
    this.#left = new Map(Object.entries(watch));
  }

  watch(): WatchConfig | undefined {
    const type = this.#text('type');
    if (type === '') return this.#fail('Watch type must be specified');
    if (type.startsWith('connect_')) return this.#fail(`Watch type ${type} is not allowed in agent config`);
    if (!Object.hasOwn(parameters, type)) return this.#fail(`Unsupported watch type: ${type}`);
    const known = type as WatchType;
    const [datacenter, token, handler] = [this.#text('datacenter'), this.#text('token'), this.#handler()];
    const given: Record<string, string | boolean | readonly string[]> = {};
    for (const [name, kind] of Object.entries(parameters[known])) {
      const plain = name.replace('!', '');
      const value =
        kind === 'flag' ? this.#flag(plain) : kind === 'text' ? this.#text(plain) : this.#texts(plain);
      if (value === true || (value !== false && value.length > 0)) given[plain] = value;
      else if (plain !== name) this.#fail(`Must specify a single ${plain} to watch`);
    }
    if (known === 'checks' && given['service'] !== undefined && given['state'] !== undefined) {
      this.#fail('Cannot specify service and state');
    }
    if (this.#left.size > 0) this.#fail(`Invalid parameters: [${[...this.#left.keys()].join(' ')}]`);
    return handler && { type: known, datacenter, token, given, handler };
  }

  #handler(): WatchHandler | undefined {
    const type = this.#text('handler_type') || 'script';
    if (type !== 'script' && type !== 'http') return this.#fail(`Handler type '${type}' not recognized`);
    const [script, args] = [this.#text('handler'), this.#texts('args')];
    const count = [script !== '', args.length > 0, type === 'http'].filter(Boolean).length;
    if (count > 1) return this.#fail('Only one watch handler allowed');
    if (count === 0) return this.#fail('Must define a watch handler');
    if (type === 'http') return this.#httpHandler();
    return script === '' ? { kind: 'program', args } : { kind: 'shell', script };
  }

  #httpHandler(): WatchHandler | undefined {
    const raw = this.#take('http_handler_config');
    // A block of HCL may be a list of one.
    const config = Array.isArray(raw) ? (raw as readonly JsonValue[])[0] : raw;
    if (typeof config !== 'object' || config === null) {
      return this.#fail("Handler type 'http' requires 'http_handler_config' to be set");
    }
    const reader = new WatchReader(config as JsonObject);
    const url = reader.#text('path');
    const timeout = parseGoDuration(reader.#text('timeout') || '10s');
    const headers = reader.#take('header');
    const handler: WatchHandler = {
      kind: 'http',
      url,
      method: reader.#text('method') || 'POST',
      header: Object.fromEntries(
        Object.entries((Array.isArray(headers) ? headers[0] : headers) ?? {}).map(([name, value]) => [
          name,
          textsOf(value as JsonValue) ?? [],
        ]),
      ),
      timeoutMs: timeout.ok ? timeout.value / nsPerMs : 0,
      tlsSkipVerify: reader.#flag('tls_skip_verify'),
    };
    if (url === '') this.#fail("Requires 'path' to be set");
    if (!timeout.ok) this.#fail(`Failed to parse timeout: ${timeout.error}`);
    if (reader.#left.size > 0) this.#fail(`Invalid parameters: [${[...reader.#left.keys()].join(' ')}]`);
    this.problems.push(...reader.problems);
    return handler;
  }

  #take(name: string): JsonValue | undefined {
    const value = this.#left.get(name);
    this.#left.delete(name);
    return value;
  }

  #text(name: string): string {
    const value = this.#take(name) ?? '';
    if (typeof value === 'string') return value;
    this.#fail(`Expecting ${name} to be a string`);
    return '';
  }

  #flag(name: string): boolean {
    const value = this.#take(name) ?? false;
    if (value === true || value === 'true') return true;
    if (value !== false && value !== 'false') this.#fail(`Expecting ${name} to be a boolean`);
    return false;
  }

  #texts(name: string): readonly string[] {
    const value = this.#take(name) ?? [];
    const texts = textsOf(value);
    if (texts === undefined) this.#fail(`Expecting ${name} to be a string or []string`);
    return texts ?? [];
  }

  #fail(problem: string): undefined {
    this.problems.push(problem);
    return undefined;
  }
}

function textsOf(value: JsonValue): readonly string[] | undefined {
  const list: readonly JsonValue[] = Array.isArray(value) ? (value as readonly JsonValue[]) : [value];
  return list.every((each) => typeof each === 'string') ? list : undefined;
}
