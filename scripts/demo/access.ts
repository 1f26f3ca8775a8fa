import { randomUUID } from 'node:crypto';
import { ask, until } from './requests.ts';

// The access control of the demo's Consul: whoever has no token is refused everything.

const readyMsMax = 30_000;

/** Settings of the Consul that hold the operator's token, which the demo's own requests and commands send from now on. */
export function denyByDefault(): Readonly<Record<string, unknown>> {
  const operator = randomUUID();
  process.env['CONSUL_HTTP_TOKEN'] = operator;
  return {
    acl: { enabled: true, default_policy: 'deny', tokens: { master: operator, agent: operator } },
  };
}

/** What the gateways' own token may do at the source: see docs/migration.md. */
export const permissionsOfGateways = `
  key_prefix "" { policy = "write" }
  node_prefix "" { policy = "read" }
  node_prefix "grapevine-" { policy = "write" }
  service_prefix "" { policy = "read" }
  session_prefix "" { policy = "write" }
  agent_prefix "" { policy = "read" }
  event_prefix "" { policy = "read" }
  acl = "read"
`;

/** What a client needs that works below a prefix. With the last two each of its writes checks the term key. */
export const permissionsOfClient = (prefix: string): string => `
  key_prefix "${prefix}" { policy = "write" }
  key_prefix "_gw/term/" { policy = "read" }
  key_prefix "_gw/mark/" { policy = "write" }
`;

/** Makes a token with these permissions. Answers its secret. */
export async function makeToken(url: string, name: string, rules: string): Promise<string> {
  const made = async (what: string, body: object): Promise<Readonly<Record<string, string>>> => {
    const { status, text } = await ask('PUT', `${url}/v1/acl/${what}`, JSON.stringify(body));
    if (status !== 200) throw new Error(`${what} ${name}: ${status} ${text}`);
    return JSON.parse(text) as Readonly<Record<string, string>>;
  };
  const policy = await made('policy', { Name: name, Rules: rules });
  const token = await made('token', { Description: name, Policies: [{ ID: policy['ID'] }] });
  return token['SecretID'] ?? '';
}

/** Consul knows its own tokens a moment after it has a leader. */
export async function untilTokensWork(url: string): Promise<void> {
  const took = await until(
    async () => (await ask('GET', `${url}/v1/acl/policies`)).status === 200,
    readyMsMax,
  );
  if (took === undefined) throw new Error('the ACLs of the source do not begin to work');
}
