import { useLayoutEffect, useState } from 'preact/hooks';

const storageKey = 'grapevine-token';
const listeners = new Set<() => void>();
const logouts = new BroadcastChannel('grapevine-logout');

function changed(): void {
  for (const listener of listeners) listener();
}

function forget(): void {
  sessionStorage.removeItem(storageKey);
  changed();
}

logouts.addEventListener('message', forget);
addEventListener('storage', changed);

/**
 * The ACL token that requests carry: this tab's own, or else the one that the browser remembers. It is never in an address
 * or a cookie, which other ports of the host would receive.
 */
export const token = {
  get: (): string => sessionStorage.getItem(storageKey) ?? localStorage.getItem(storageKey) ?? '',

  isRemembered: (): boolean => localStorage.getItem(storageKey) === token.get(),

  logIn(secret: string, remember: boolean): void {
    if (remember) {
      localStorage.setItem(storageKey, secret);
      sessionStorage.removeItem(storageKey);
    } else {
      if (localStorage.getItem(storageKey) === secret) localStorage.removeItem(storageKey);
      sessionStorage.setItem(storageKey, secret);
    }
    changed();
  },

  /** Applies to all tabs. */
  logOut(): void {
    localStorage.removeItem(storageKey);
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a channel has no target origin
    logouts.postMessage(null);
    forget();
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
