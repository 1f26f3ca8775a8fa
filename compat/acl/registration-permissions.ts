import type { Resolution } from './access-control.ts';

/** What somebody registered at this gateway's agent, and the token that came with it. */
export interface Registered {
  /** Secret; '': there was none, and nothing is checked again. */
  readonly token: string;
  /** A service and its checks take `service:write` on its name, a check of the node `node:write` on the node's. */
  readonly resource: 'service' | 'node';
  readonly name: string;
}

/** `unknown`: nobody can tell now what the token may do. */
export type Standing = 'allowed' | 'denied' | 'unknown';

export type StandingOf = (registered: Registered) => Standing | Promise<Standing>;

/**
 * Whether a registration may still be published, by what its token may do now. Consul's agents send their changes with that token,
 * so the catalog keeps what it had when the token lost its permission.
 */
export function standingBy(resolve: (secret: string) => Resolution | Promise<Resolution>): StandingOf {
  return ({ token, resource, name }) => {
    if (token === '') return 'allowed';
    const judged = (resolution: Resolution): Standing => {
      if (resolution.kind === 'unavailable') return 'unknown';
      const isAllowed =
        resolution.kind === 'caller' && resolution.caller.permissions.allows(resource, name, 'write');
      return isAllowed ? 'allowed' : 'denied';
    };
    const resolved = resolve(token);
    return resolved instanceof Promise ? resolved.then(judged) : judged(resolved);
  };
}
