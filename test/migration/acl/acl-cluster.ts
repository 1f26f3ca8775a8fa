import type { AclSettings } from '../../../compat/acl/acl-settings.ts';
import { defaultAclSettings } from '../../support/acl-settings.ts';
import type { Authorizer } from '../../../compat/acl/authorizer.ts';
import { aclOfPeers, serveAcl } from '../../../migration/acl/acl-of-peers.ts';
import { aclOfSource } from '../../../migration/acl/acl-origin.ts';
import { openFleetVerdicts } from '../../../migration/acl/fleet-verdicts.ts';
import { SourceAccess } from '../../../migration/acl/source-access.ts';
import { VerdictCheck } from '../../../migration/acl/verdict-check.ts';
import { judgeVerdicts } from '../../../migration/acl/verdicts-gate.ts';
import type { GateFinding } from '../../../migration/gate.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import type { SourceAcl } from '../../../src/state/migration/phases.ts';
import { startAgent, type AgentProcess } from '../../support/agent-process.ts';
import { FakePhases, LiveGateway, partContext, ruleOf, sourceSettings } from '../../support/live-gateway.ts';
import { consulBinary, startRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import type { ConsulContext } from '../../../migration/ports/parts.ts';

export const root = '11111111-aaaa-4bbb-8ccc-222222222222';
export const anonymousId = '00000000-0000-0000-0000-000000000002';

/** A real Consul server with ACLs in the datacenter `prod`, and client agents that are configured otherwise. */
export class AclCluster {
  /** By name; the server is `server`. */
  readonly #agents = new Map<string, AgentProcess>();
  readonly #proxies: SourceProxy[] = [];
  #made = 0;

  async start(acl: object, clients: Readonly<Record<string, { readonly acl?: object }>>): Promise<void> {
    // The default token lets the start see the server's health. It is taken away afterwards.
    const tokens = { master: root, agent: root, default: root };
    const config = { datacenter: 'prod', primary_datacenter: 'prod', acl: { enabled: true, ...acl, tokens } };
    const server = await startRealConsul({ config });
    this.#agents.set('server', server);
    await this.put('/v1/agent/token/default', { Token: '' });
    for (const [name, own] of Object.entries(clients)) this.#agents.set(name, await startClient(server, own));
  }

  async stop(): Promise<void> {
    for (const proxy of this.#proxies) proxy.close();
    await Promise.all([...this.#agents.values()].map((agent) => agent.kill().then(() => agent.stop())));
  }

  url(agent = 'server'): string {
    return this.#agents.get(agent)?.url ?? '';
  }

  async put(path: string, body: object): Promise<Readonly<Record<string, string>>> {
    const answer = await fetch(`${this.url()}${path}`, {
      method: 'PUT',
      headers: { 'X-Consul-Token': root },
      body: JSON.stringify(body),
    });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${path}: ${text}`);
    return JSON.parse(text || '{}') as Readonly<Record<string, string>>;
  }

  /** Returns a link to the new policy. */
  async policy(Rules: string, Datacenters: readonly string[] = []): Promise<object> {
    this.#made += 1;
    const { ID } = await this.put('/v1/acl/policy', { Name: `policy-${this.#made}`, Rules, Datacenters });
    return { ID };
  }

  async token(grants: string | object): Promise<{ readonly secret: string; readonly accessor: string }> {
    const links = typeof grants === 'string' ? { Policies: [await this.policy(grants)] } : grants;
    const { SecretID = '', AccessorID = '' } = await this.put('/v1/acl/token', links);
    return { secret: SecretID, accessor: AccessorID };
  }

  async grantAnonymous(rules: string): Promise<void> {
    await this.put(`/v1/acl/token/${anonymousId}`, {
      Policies: rules === '' ? [] : [await this.policy(rules)],
    });
  }

  /** The access control of a gateway in `dc1` whose source is this agent. `stored`: what its data directory says of the ACLs. */
  gateway(
    agent: string,
    { stored, token = root, acl, viaPeer, hasTokenlessClients = true }: GatewayOptions = {},
  ): AclGateway {
    const gateway = new LiveGateway();
    const settings = sourceSettings(this.url(agent), { token });
    const proxy = new SourceProxy(gateway, settings);
    this.#proxies.push(proxy);
    const phases = Object.assign(new FakePhases(ruleOf('kv', '', 'local-reads')), {
      source: { id: 'prod-0123456789abcdef', timeline: 0, ...(stored && { acl: stored }) },
    });
    const context = partContext(gateway, phases, settings, {}, proxy);
    serveAcl(gateway, aclOfSource(context.consul));
    const peers = gateway.gateways().map((member) => ({
      member,
      facts: {
        nodeId: member.nodeId,
        hasSource: true,
        catalogTold: 0,
        rules: [],
      },
      problem: undefined,
    }));
    const origin =
      viaPeer === true ? aclOfPeers(gateway, { list: () => peers }) : aclOfSource(context.consul);
    const access = new SourceAccess({
      gateway,
      phases,
      origin,
      hasSource: () => true,
      acl: { ...defaultAclSettings, ...acl },
    });
    const askVerdicts = openFleetVerdicts(
      context,
      new VerdictCheck(access, origin, gateway.clock.monoMs, () => hasTokenlessClients),
    );
    return {
      context,
      proxy,
      access,
      permissions: async (secret) => {
        const resolution = await access.resolve(secret);
        if (resolution.kind !== 'caller') throw new Error(resolution.message);
        return resolution.caller.permissions;
      },
      gate: async (...used) => {
        for (const secret of used) await access.resolve(secret);
        return judgeVerdicts(await askVerdicts(0));
      },
    };
  }
}

interface GatewayOptions {
  readonly stored?: SourceAcl;
  readonly token?: string;
  /** It has no source of its own, and asks a gateway that has. */
  readonly viaPeer?: boolean;
  readonly hasTokenlessClients?: boolean;
  readonly acl?: Partial<AclSettings>;
}

export interface AclGateway {
  readonly context: ConsulContext;
  readonly proxy: SourceProxy;
  readonly access: SourceAccess;
  permissions(secret: string): Promise<Authorizer>;
  /** The gate `acl-verdicts`, after clients have used these tokens. */
  gate(...used: readonly string[]): Promise<GateFinding>;
}

const question = JSON.stringify([{ Resource: 'key', Segment: 'a', Access: 'read' }]);

function startClient(server: AgentProcess, own: { readonly acl?: object }): Promise<AgentProcess> {
  // A client of Consul 1.8 that resolves a token before it knows a server remembers it as "not found" for `token_ttl`.
  const config = own.acl === undefined ? own : { ...own, acl: { ...own.acl, token_ttl: '1ms' } };
  return startAgent(
    {
      command: consulBinary(),
      namePrefix: 'consul',
      startMsMax: 60_000,
      args: (configFile) => ['agent', `-config-file=${configFile}`],
      config: ({ ports, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        datacenter: 'prod',
        primary_datacenter: 'prod',
        bind_addr: '127.0.0.1',
        client_addr: '127.0.0.1',
        disable_update_check: true,
        retry_join: [`127.0.0.1:${server.ports.serfLan}`],
        ports: { http: ports.http, dns: -1, serf_lan: ports.serfLan, ...withoutGrpc() },
      }),
      isServing: async (url, signal) => {
        const leader = await (await fetch(`${url}/v1/status/leader`, { signal })).text();
        const headers = { 'X-Consul-Token': root };
        const members = await (await fetch(`${server.url}/v1/agent/members`, { headers, signal })).text();
        // A client of Consul 1.8 starts with legacy ACLs, which its tag shows, and caches what it cannot resolve meanwhile.
        if (!leader.includes('127.0.0.1:') || /"acls":\s*"2"/.test(members)) return false;
        // For about half a second more its own authorizer does not know the anonymous token.
        const asked = { method: 'POST', headers: { 'X-Consul-Token': 'anonymous' }, body: question, signal };
        return !(await (await fetch(`${url}/v1/internal/acl/authorize`, asked)).text()).includes(
          'ACL not found',
        );
      },
    },
    { config },
  );
}
