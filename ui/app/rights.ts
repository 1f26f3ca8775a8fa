import { createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { ask } from './live.ts';
import { base } from './place.ts';
import { token } from './token.ts';

/** Whether the gateway takes writes from this browser; ACLs may still refuse one. */
export interface Rights {
  readonly node: string;
  readonly write: boolean;
  /** Why it takes none. */
  readonly why: string | null;
  /** Whether a Consul is configured that is migrated. */
  readonly migrates: boolean;
  readonly datacenters: readonly string[];
  /** Whether ACLs hide what a token does not allow. */
  readonly deniesByDefault: boolean;
}

const unknown: Rights = {
  node: '',
  write: false,
  why: null,
  migrates: false,
  datacenters: [],
  deniesByDefault: false,
};
const context = createContext(unknown);

export const RightsProvider = context.Provider;

export const useRights = (): Rights => useContext(context);

/** Asks the gateway; for the root of the pages. */
export function useAskedRights(): Rights {
  const [rights, setRights] = useState(unknown);
  useEffect(() => {
    void ask(`${base}rights.json`, { secret: '' }).then((answer) => {
      if (answer.ok) setRights((before) => ({ ...before, ...(answer.body as Partial<Rights>) }));
    });
    // It needs no token, and like every response it names the default policy.
    void fetch('/v1/catalog/datacenters')
      .then(async (response) => {
        const deniesByDefault = response.headers.get('X-Consul-Default-Acl-Policy') === 'deny';
        const datacenters = response.ok ? ((await response.json()) as string[]) : [];
        setRights((before) => ({ ...before, datacenters, deniesByDefault }));
      })
      // Each page says by itself that the gateway cannot be reached.
      .catch(() => {});
  }, []);
  return rights;
}

/** Whether the token has a permission. True until the gateway says otherwise: it checks every request anyway. */
export function useMay(Resource: string, Access: string, Segment = ''): boolean {
  const secret = token.use();
  const [isAllowed, setAllowed] = useState(true);
  useEffect(() => {
    setAllowed(true);
    // Without a token everything is offered, so that one can see what a login is good for.
    if (secret === '') return undefined;
    const stop = new AbortController();
    const body = JSON.stringify([{ Resource, Access, Segment }]);
    void ask('/v1/internal/acl/authorize', { secret, method: 'POST', body, signal: stop.signal }).then(
      (answer) => {
        if (answer.ok)
          setAllowed((answer.body as readonly { readonly Allow: boolean }[] | null)?.[0]?.Allow !== false);
      },
    );
    return () => stop.abort();
  }, [secret, Resource, Access, Segment]);
  return isAllowed;
}
