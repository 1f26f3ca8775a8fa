import type { KnownDifferenceId } from './known-differences.ts';

/** Areas that one test file runs, and one file of recordings holds. */
export interface Suite {
  readonly name: string;
  readonly areas: readonly Area[];
}

/** The scenarios of one part of the API. */
export interface Area {
  readonly name: string;
  readonly scenarios: readonly Scenario[];
  /** The configuration of the agent, in addition to the common one. */
  readonly config?: object;
}

/**
 * A scenario is a list of requests, the same for every agent. Values that differ between agents, such as ids and
 * indexes, are captured from answers and inserted into later steps as `<<name>>` or `<<name+5>>`. `<<self>>` is the
 * agent's host and port.
 */
export interface Scenario {
  /** A claim. It is unique within its area. */
  readonly title: string;
  readonly steps: readonly Step[];
  /** The scenario needs a KV store to which nothing was ever written. */
  readonly needsNewStore?: true;
}

export type Step = RequestStep | BlockStep | PauseStep;

/** The parts of an answer that differ deliberately, with the entry of known-differences.ts that explains them. */
export interface DeclaredDifference {
  readonly id: KnownDifferenceId;
  /**
   * Prefixes of the places that the comparison reports, such as `status`, `body`, `header Vary` or `body $[0].Type`.
   */
  readonly at: readonly string[];
  /** What the gateway must answer instead. */
  readonly gateway?: Expected;
}

export interface Expected {
  /** For a blocking query: whether it is answered before its wait ends. */
  readonly outcome?: Outcome;
  /** Of several, any one. */
  readonly status?: number | readonly number[];
  /** A text that the body contains, or a pattern. An empty string means an empty body. */
  readonly body?: string | RegExp;
  readonly headers?: Readonly<Record<string, string | RegExp | null>>;
}

export type Outcome = 'answered' | 'timed out';

export interface StepOptions {
  readonly headers?: Readonly<Record<string, string>>;
  /** Names for values of the answer, each with its place: `$.ID`, `$[0].ModifyIndex` or `header X-Consul-Index`. */
  readonly capture?: Readonly<Record<string, string>>;
  /** The value to capture if the answer has none at that place. Without it, that is an error. */
  readonly captureElse?: string;
  /** What a real Consul must answer. Without it, two equally wrong answers would pass. */
  readonly expect?: Expected;
  /** Repeats the request until the body contains this, for changes that an agent makes later. */
  readonly until?: string | RegExp;
  /** Paths of values, such as `$.Config.*`, of which only the type is compared. */
  readonly mask?: readonly string[];
  /** Paths that are not compared. `$` is the whole body. Each use needs a comment with the reason. */
  readonly ignore?: readonly string[];
  /** Paths of lists without a defined order. */
  readonly sorted?: readonly string[];
  /** Paths that are compared, while the rest of the body is not. */
  readonly only?: readonly string[];
  /** The X-Consul-Index is a hash, so it has no order. */
  readonly hashedIndex?: true;
  /** The answer has no end. Only its first part is compared. */
  readonly stream?: true;
  /** Sends the body in chunks, without a Content-Length. */
  readonly chunked?: true;
  /** The request has a random token, which may be refused. */
  readonly mayBeDenied?: true;
  readonly differs?: DeclaredDifference | readonly DeclaredDifference[];
}

export interface RequestStep extends StepOptions {
  readonly kind: 'request';
  readonly method: string;
  /** The path and query, sent exactly as given. */
  readonly path: string;
  readonly body?: string | Uint8Array;
}

/** A blocking query that waits while the steps of `during` run. `waitMs` is sent as its `wait` parameter. */
export interface BlockStep extends StepOptions {
  readonly kind: 'block';
  readonly path: string;
  readonly waitMs: number;
  readonly during: readonly Step[];
}

/**
 * A pause, for changes that happen after some time and that no request can wait for, such as the end of a
 * lock-delay.
 */
export interface PauseStep {
  readonly kind: 'pause';
  readonly ms: number;
  readonly why: string;
}

export function scenario(title: string, ...steps: readonly Step[]): Scenario {
  return { title, steps };
}

export function get(path: string, options: StepOptions = {}): RequestStep {
  return { kind: 'request', method: 'GET', path, ...options };
}

/** An object is sent as JSON. */
export function put(
  path: string,
  body?: string | Uint8Array | object,
  options: StepOptions = {},
): RequestStep {
  return request('PUT', path, body, options);
}

export function del(path: string, options: StepOptions = {}): RequestStep {
  return { kind: 'request', method: 'DELETE', path, ...options };
}

/** A DNS question. Its answer has the status 200, and the response as JSON. */
export function dig(name: string, type: string, options: StepOptions = {}): RequestStep {
  return { kind: 'request', method: 'DNS', path: `${name} ${type}`, ...options };
}

export function request(
  method: string,
  path: string,
  body?: string | Uint8Array | object,
  options: StepOptions = {},
): RequestStep {
  const sent =
    body === undefined || typeof body === 'string' || body instanceof Uint8Array
      ? body
      : JSON.stringify(body);
  return { kind: 'request', method, path, ...(sent === undefined ? {} : { body: sent }), ...options };
}

/** A blocking query that a step of `during` answers. Its long wait ends only if it misses the change. */
export function blocksUntilChange(
  path: string,
  during: readonly Step[],
  options: StepOptions = {},
): BlockStep {
  return {
    kind: 'block',
    path,
    waitMs: 20_000,
    during,
    ...options,
    expect: { outcome: 'answered', ...options.expect },
  };
}

/** A blocking query that waits for its whole time, because no step of `during` concerns it. */
export function blocksUntilTimeout(
  path: string,
  during: readonly Step[],
  options: StepOptions = {},
): BlockStep {
  return {
    kind: 'block',
    path,
    // Where the gateway is to respond before the timeout, a busy machine needs time for the write.
    waitMs: [options.differs].flat().some((each) => each?.gateway?.outcome === 'answered') ? 3000 : 700,
    during,
    ...options,
    expect: { outcome: 'timed out', ...options.expect },
  };
}

export function pause(ms: number, why: string): PauseStep {
  return { kind: 'pause', ms, why };
}

/** Replaces `<<name>>` and `<<name+N>>` by captured values. */
export function substitute(text: string, captured: ReadonlyMap<string, string>): string {
  return text.replaceAll(/<<(\w+)(?:([+-])(\d+))?>>/g, (_, name: string, sign?: string, amount?: string) => {
    const value = captured.get(name);
    if (value === undefined) throw new Error(`nothing was captured as ${name}`);
    if (sign === undefined || amount === undefined) return value;
    return String(sign === '+' ? BigInt(value) + BigInt(amount) : BigInt(value) - BigInt(amount));
  });
}

export function declaredDifferences(step: RequestStep | BlockStep): readonly DeclaredDifference[] {
  const { differs } = step;
  if (differs === undefined) return [];
  return 'id' in differs ? [differs] : differs;
}
