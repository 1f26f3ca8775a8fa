import { setTimeout as delay } from 'node:timers/promises';
import {
  callerWith,
  noAccessControl,
  unrestricted,
  type AccessControl,
  type Resolution,
} from '../acl/access-control.ts';
import { authorizerOf } from '../acl/authorizer.ts';
import { recoveryRules } from '../acl/identities.ts';
import { isBeyondStaleLimit } from '../acl/stale-limit.ts';
import { TokenCache, TokenUndecided } from '../acl/token-cache.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { GatewayLink } from '../light/gateway-link.ts';
import { hostAuthorizer, type HostPermissions } from '../light/host-permissions.ts';
import { agentsPath } from '../light/protocol.ts';
import { noServers, type GatewayProxy } from './gateway-proxy.ts';

/**
 * What tokens may do at the agent's own endpoints. As in Consul, a client enforces ACLs only with `acl.enabled`; its gateway
 * checks whatever is forwarded or published. `config.acl` has the agent's tokens as they are at each time.
 */
export function gatewayAccess(
  config: AgentConfig,
  proxy: GatewayProxy,
  link: Pick<GatewayLink, 'gateway'>,
): AccessControl {
  const { acl, fleetAcl, nodeName, datacenter } = config;
  const { defaultPolicy } = fleetAcl;
  const ask = async (secret: string): Promise<Resolution | null> => {
    const askedMs = Date.now();
    const answer = await proxy.get(`${agentsPath}rights`, secret);
    if (answer === undefined && link.gateway === undefined) throw new Error(noServers);
    if (answer?.status === 403) return null;
    if (answer?.status === 500 && isBeyondStaleLimit(answer.body))
      return { kind: 'unavailable', message: answer.body };
    // A gateway may look for an unknown token for longer than this agent waits.
    if (answer?.status !== 200)
      throw new TokenUndecided(answer?.body ?? 'the gateway has not resolved the token in time');
    const told = JSON.parse(answer.body) as HostPermissions;
    const permissions = hostAuthorizer(told);
    const expiresMs = told.expiresInMs === undefined ? undefined : askedMs + told.expiresInMs;
    return {
      kind: 'caller',
      caller: permissions ? callerWith(permissions, told.accessorId, expiresMs) : unrestricted,
    };
  };
  const unused = (): Promise<null> => Promise.resolve(null);
  const cache = new TokenCache({
    ...acl,
    datacenter,
    defaultPolicy,
    // As at a client of Consul. The agent never hears that a token was deleted, so only this limit removes it.
    tokensMax: 1024,
    store: { token: ask, policy: unused, role: unused, keyListPolicy: () => Promise.resolve(false) },
    monoMs: () => performance.now(),
    expiryClockMs: Date.now,
    sleep: (ms, signal) => delay(ms, undefined, { signal }).catch(() => undefined),
  });
  const recovery = callerWith(authorizerOf([recoveryRules(nodeName)], 'deny'), `agent-recovery:${nodeName}`);
  return {
    defaultPolicy: fleetAcl.enabled ? defaultPolicy : 'allow',
    get defaultToken() {
      return acl.defaultToken;
    },
    resolve: (secret, queueAs) => {
      if (!fleetAcl.enabled) return noAccessControl.resolve(secret);
      const isRecovery = secret !== '' && secret === acl.recoveryToken;
      return isRecovery
        ? { kind: 'caller', caller: { ...recovery, mayRecover: true } }
        : cache.resolve(secret, queueAs);
    },
  };
}
