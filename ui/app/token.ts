import { useLayoutEffect, useState } from 'preact/hooks';

const storageKey = 'grapevine-token';
/** The time of the browser's last logout. A tab keeps the one that it saw at its login. */
const logoutKey = 'grapevine-logout';
const listeners = new Set<() => void>();

function changed(): void {
  for (const listener of listeners) listener();
}

/** A tab that is closed, discarded or on another page during a logout gets no event, and returns with its storage. */
function tokenOfTab(): string | null {
  if (sessionStorage.getItem(logoutKey) !== localStorage.getItem(logoutKey))
    sessionStorage.removeItem(storageKey);
  return sessionStorage.getItem(storageKey);
}

addEventListener('storage', changed);
addEventListener('pageshow', changed);

/**
 * The ACL token that requests carry: this tab's own, or else the one that the browser remembers. It is never in an address
 * or a cookie, which other ports of the host would receive.
 */
export const token = {
  get: (): string => tokenOfTab() ?? localStorage.getItem(storageKey) ?? '',

  isRemembered: (): boolean => localStorage.getItem(storageKey) === token.get(),

  logIn(secret: string, remember: boolean): void {
    if (remember) {
      localStorage.setItem(storageKey, secret);
      sessionStorage.removeItem(storageKey);
    } else {
      if (localStorage.getItem(storageKey) === secret) localStorage.removeItem(storageKey);
      const lastLogout = localStorage.getItem(logoutKey);
      if (lastLogout === null) sessionStorage.removeItem(logoutKey);
      else sessionStorage.setItem(logoutKey, lastLogout);
      sessionStorage.setItem(storageKey, secret);
    }
    changed();
  },

  /** Applies to all tabs. */
  logOut(): void {
    localStorage.removeItem(storageKey);
    localStorage.setItem(logoutKey, String(Date.now()));
    changed();
  },

  /** The token, and a new rendering whenever it changes. */
  use(): string {
    const [secret, setSecret] = useState(token.get);
    useLayoutEffect(() => {
      const look = (): void => setSecret(token.get());
      listeners.add(look);
      return () => void listeners.delete(look);
    }, []);
    return secret;
  },
};

/** State that came from a request, such as its refusal. It is dropped when the token changes. */
export function useStateOfToken<T>(): readonly [T | undefined, (value: T | undefined) => void] {
  const secret = token.use();
  const [state, setState] = useState<{ readonly secret: string; readonly value: T | undefined }>();
  return [state?.secret === secret ? state.value : undefined, (value) => setState({ secret, value })];
}
