import { createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { ask } from './live.ts';
import { base } from './place.ts';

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
