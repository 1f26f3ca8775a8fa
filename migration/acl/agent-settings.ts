import { z } from 'zod';
import { answerOf } from './ask-servers.ts';
import type { Consul } from '../consul/consul.ts';

/** How the asked agent is configured. That says something about the cluster only if the agent is a server. */
export interface AgentSettings {
  readonly isServer: boolean;
  readonly defaultPolicy: string | undefined;
  readonly keyListPolicy: boolean;
}

const selfForm = z.object({
  Config: z.object({ Server: z.boolean().nullish() }).nullish(),
  DebugConfig: z
    .object({ ACLDefaultPolicy: z.string().nullish(), ACLEnableKeyListPolicy: z.boolean().nullish() })
    .nullish(),
});

/** Without `agent:read`, the agent counts as a client agent, and only a response header tells its default policy. */
export async function readAgentSettings(consul: Pick<Consul, 'ask'>): Promise<AgentSettings> {
  const answer = await answerOf(consul, { method: 'GET', path: '/v1/agent/self' }, [200, 403]);
  const self = answer.status === 200 ? selfForm.parse(JSON.parse(answer.body.toString())) : {};
  return {
    isServer: self.Config?.Server === true,
    // The header came with Consul 1.9.
    defaultPolicy:
      answer.header('x-consul-default-acl-policy') ?? self.DebugConfig?.ACLDefaultPolicy ?? undefined,
    keyListPolicy: self.DebugConfig?.ACLEnableKeyListPolicy === true,
  };
}

const keptMs = 5000;

/** For callers that ask once for each token: the response of /v1/agent/self is large. */
export function keptAgentSettings(consul: Pick<Consul, 'ask'>): () => Promise<AgentSettings> {
  let last: { readonly settings: Promise<AgentSettings>; readonly atMs: number } | undefined;
  return () => {
    const atMs = performance.now();
    if (last === undefined || atMs - last.atMs > keptMs) {
      last = { settings: readAgentSettings(consul), atMs };
      last.settings.catch(() => (last = undefined));
    }
    return last.settings;
  };
}
