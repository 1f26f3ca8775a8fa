import { Api } from '../../compat/client/api.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { Consul } from '../consul/consul.ts';

/** Consul or a gateway, as `migrate init` and a swap ask them. @throws StartupError if the flags cannot be used */
export function agentApi(flags: ClientFlags, env: NodeJS.ProcessEnv = {}, answerMsMax = 15_000): Api {
  return new Api(flags, env, { kind: 'migration', answerMsMax, Failure: StartupError });
}

/** Lets the readers of a running migration, such as `readMesh`, use a command's connection. */
export function readerOf(consul: Api, there = (path: string): string => path): Pick<Consul, 'ask'> {
  return {
    ask: async ({ method, path }) => {
      const answer = await consul.attempt(method, there(path));
      if (!answer.ok) return { kind: 'unknown', why: answer.error };
      return { kind: 'answer', ...answer.value, header: (name) => answer.value.headers[name]?.toString() };
    },
  };
}
