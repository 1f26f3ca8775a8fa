import type { SourceAcl } from '../../src/state/migration/phases.ts';
import { readAgentSettings } from './agent-settings.ts';
import { anonymousSecret, answerOf, isServed, keyVerdicts, unnamed } from './ask-servers.ts';
import { namedIn } from './named-in-grants.ts';
import { MissingRight, SourceTokens } from './source-tokens.ts';
import type { Consul } from '../consul/consul.ts';

/** The asked agent has no ACLs, and the servers cannot be asked, for example because they have no leader. */
export class OnlyAgentAnswered extends Error {}

/**
 * Whether Consul's servers enforce ACLs, and what they do where no rule applies. It is learned from what they do, since the
 * asked agent may be configured otherwise. Rejects when Consul does not respond.
 */
export async function readSourceAcl(consul: Consul): Promise<SourceAcl> {
  const answer = await consul.ask({ method: 'GET', path: '/v1/acl/token/self', token: anonymousSecret });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  const text = answer.body.toString();
  if (answer.status === 401 || text.includes('ACL support disabled')) {
    // An agent without ACLs still forwards tokens, and servers with ACLs refuse a token that does not exist.
    const isOpen = await isServed(consul, unnamed, `/v1/kv/${unnamed}`).catch((error: Error) => {
      throw new OnlyAgentAnswered(error.message);
    });
    return isOpen ? 'off' : 'deny';
  }
  if (answer.status >= 500) throw new Error(`Consul does not say whether it has ACLs: ${text.slice(0, 200)}`);
  const shown =
    (await defaultShownBy(consul, anonymousSecret)) ??
    (consul.token === '' ? undefined : await defaultShownBy(consul, consul.token));
  if (shown !== undefined) return shown;
  const agent = await readAgentSettings(consul);
  return agent.isServer && agent.defaultPolicy === 'allow' ? 'allow' : 'deny';
}

/** The default policy, by requests that no rule of this token applies to. Undefined: its rules may apply to all of them. */
async function defaultShownBy(consul: Consul, secret: string): Promise<'allow' | 'deny' | undefined> {
  const grants = await new SourceTokens(consul).written(secret).catch((error: unknown) => {
    if (error instanceof MissingRight) return null;
    throw error;
  });
  // The rules of a template are not written out, and may be about anything.
  if (grants === null || JSON.stringify(grants.identities).includes('"TemplateName"')) return undefined;
  const keysTell = !namedIn(grants).key.has('');
  const operatorTells = !grants.rules.some((rules) => /operator/i.test(rules));
  if (keysTell && (await keyVerdicts(consul, secret, [{ name: unnamed, access: 'write' }]))[0] !== true)
    return 'deny';
  if (operatorTells && !(await isServed(consul, secret, '/v1/operator/raft/configuration'))) return 'deny';
  return keysTell || operatorTells ? 'allow' : undefined;
}

/** Whether a token may read Consul's policies, without which nobody can tell what clients' tokens allow. Rejects if Consul does not say. */
export async function mayReadPolicies(consul: Consul): Promise<boolean> {
  const answer = await answerOf(consul, { method: 'GET', path: '/v1/acl/policies' }, [200, 401, 403, 404]);
  return answer.status === 200;
}
