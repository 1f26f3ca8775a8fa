import type { FilterShape } from '../../filter/filter.ts';

/** The identity that has logged in, as the rules of an auth method see it. */
export interface Identity {
  /** For `${…}` in names, such as `value.name`. */
  readonly variables: Readonly<Record<string, string>>;
  /** For selectors: an object of the method's `shape`. */
  readonly fields: object;
}

/** An auth method that can be asked. */
export interface LoginMethod {
  readonly shape: FilterShape;
  /** The names that its identities have, for checking rules before anybody logs in. */
  readonly variables: readonly string[];
  /** Rejects with the reason where a bearer token does not hold. The token is in no message. */
  identify(bearer: string): Promise<Identity>;
}

/** Asks a server for JSON. `ca`: PEM; '': the machine's own. Rejects unless the response is 2xx. */
export type AskJson = (
  url: string,
  options: { readonly ca: string; readonly token?: string; readonly body?: object },
) => Promise<unknown>;
