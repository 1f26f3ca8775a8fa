import { createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { ask, isUnknownToken } from './live.ts';
import { base } from './place.ts';
import { token, useStateOfToken } from './token.ts';

/** Whether the gateway takes writes from this browser; ACLs may still refuse one. */
export interface GatewayFacts {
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

const unknown: GatewayFacts = {
  node: '',
  write: false,
  why: null,
  migrates: false,
  datacenters: [],
  deniesByDefault: false,
};
const context = createContext(unknown);

export const GatewayFactsProvider = context.Provider;

export const useGatewayFacts = (): GatewayFacts => useContext(context);

/** Asks the gateway; for the root of the pages. */
export function useAskedGatewayFacts(): GatewayFacts {
  const [facts, setFacts] = useState(unknown);
  useEffect(() => {
    void ask(`${base}rights.json`, { secret: '' }).then((answer) => {
      if (answer.ok) setFacts((before) => ({ ...before, ...(answer.body as Partial<GatewayFacts>) }));
    });
    // It needs no token, and like every response it names the default policy.
    void fetch('/v1/catalog/datacenters')
      .then(async (response) => {
        const deniesByDefault = response.headers.get('X-Consul-Default-Acl-Policy') === 'deny';
        const datacenters = response.ok ? ((await response.json()) as string[]) : [];
        setFacts((before) => ({ ...before, datacenters, deniesByDefault }));
      })
      // Each page says by itself that the gateway cannot be reached.
      .catch(() => {});
  }, []);
  return facts;
}

/** Consul takes this many questions in one request. */
const questionsMax = 64;

/** By segment, whether the token has a permission. Only the first few hundred segments are asked about. */
export function usePermissions(
  Resource: string,
  Access: string,
  segments: readonly string[],
): ReadonlyMap<string, boolean> {
  const secret = token.use();
  const { deniesByDefault } = useGatewayFacts();
  const [answers, setAnswers] = useStateOfToken<ReadonlyMap<string, boolean>>();
  const asked = [...new Set(segments)].slice(0, 4 * questionsMax).toSorted();
  // Without a token all pages are offered, so that one can see what a login is good for.
  const isAsked = secret !== '' || (deniesByDefault && Access !== 'read');
  useEffect(() => {
    if (!isAsked) return undefined;
    const stop = new AbortController();
    const askFrom = async (at: number): Promise<readonly (readonly [string, boolean])[]> => {
      const some = asked.slice(at, at + questionsMax);
      if (some.length === 0) return [];
      const body = JSON.stringify(some.map((Segment) => ({ Resource, Access, Segment })));
      const answer = await ask('/v1/internal/acl/authorize', {
        secret,
        method: 'POST',
        body,
        signal: stop.signal,
      });
      if (!answer.ok)
        return some.map((segment) => [segment, Access === 'read' || !isUnknownToken(answer.problem)]);
      const verdicts = answer.body as readonly { readonly Allow: boolean }[] | null;
      return [
        ...some.map((segment, n) => [segment, verdicts?.[n]?.Allow !== false] as const),
        ...(await askFrom(at + questionsMax)),
      ];
    };
    void askFrom(0).then((all) => stop.signal.aborted || setAnswers(new Map(all)));
    return () => stop.abort();
  }, [secret, isAsked, Resource, Access, JSON.stringify(asked)]);
  return answers ?? new Map();
}

/** Whether the token has a permission. True until the gateway says otherwise: it checks every request anyway. */
export function useMay(Resource: string, Access: string, Segment = ''): boolean {
  const [isAllowed = true] = usePermissions(Resource, Access, [Segment]).values();
  return isAllowed;
}

/** Whether a write is offered: the gateway takes writes from this browser, and the token has the permission. */
export function useMayWrite(Resource: string, Segment = ''): boolean {
  const isAllowed = useMay(Resource, 'write', Segment);
  return useGatewayFacts().write && isAllowed;
}
