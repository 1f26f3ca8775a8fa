import type { SourceAcl } from '../../../src/state/migration/phases.ts';
import type { SourceAsker } from '../../source/proxy/source-proxy.ts';

/** Whether the source has ACLs, and what they do where no rule decides. Rejects when it does not answer. */
export async function readSourceAcl(source: SourceAsker, ownToken: string): Promise<SourceAcl> {
  const answer = await source.ask({ method: 'GET', path: '/v1/acl/token/self', token: 'anonymous' });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status === 401) return 'off';
  if (answer.status >= 500)
    throw new Error(`the source does not tell its ACLs: ${answer.body.toString().slice(0, 200)}`);
  // Since Consul 1.9 every answer says so.
  const told = answer.header('x-consul-default-acl-policy') ?? (await configured(source, ownToken));
  // Where it cannot be found out nothing is opened.
  return told === 'allow' ? 'allow' : 'deny';
}

async function configured(source: SourceAsker, token: string): Promise<string | undefined> {
  const answer = await source.ask({ method: 'GET', path: '/v1/agent/self', token });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status !== 200) return undefined;
  const { DebugConfig } = JSON.parse(answer.body.toString()) as {
    DebugConfig?: { ACLDefaultPolicy?: string };
  };
  return DebugConfig?.ACLDefaultPolicy;
}

/** Whether a token may read the source's policies, without which nobody can tell what clients' tokens allow. */
export async function mayReadPolicies(source: SourceAsker, token: string): Promise<boolean> {
  const answer = await source.ask({ method: 'GET', path: '/v1/acl/policies', token });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  return answer.status === 200;
}
