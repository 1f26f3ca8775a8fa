import { z } from 'zod';
import { AgentTokens, agentTokens } from '../../../compat/acl/agent-tokens.ts';
import { duration, plural } from '../../../compat/text/format.ts';
import { nsPerMs } from '../../../compat/wire/go-duration.ts';
import { pathFindings } from '../command-line.ts';
import { readConsulFiles } from '../consul-files.ts';
import { findConsulProcess, supervisionOf } from '../consul-process.ts';
import {
  blocks,
  checkFindings,
  identityFindings,
  loses,
  note,
  runningFindings,
  unmovableFindings,
  type Finding,
} from '../findings.ts';
import { hostRegistrations, probeOnce, type Results } from '../host.ts';
import { lastingDifferences, nodeIdOf, nodeToken } from '../inspect.ts';
import { differenceFindings, resolvesOwnNode } from '../inspect-settings.ts';
import { leftOutFindings } from '../inspect-unit.ts';
import { textOf } from '../processes.ts';
import {
  checksForm,
  isListening,
  resultsOf,
  selfForm,
  servicesForm,
  type Running,
} from '../running-agent.ts';
import { attachFindings, grpcFindings, openingFindings, writeFindings } from './access-findings.ts';
import type { Api } from '../../../compat/client/api.ts';
import { agentApi } from '../agent-api.ts';
import { hostsFileFindings } from './remembered-hosts.ts';
import { socketOf, urlOf, type ServerFiles } from './server-files.ts';
import { nodeSessions, slowRestartFindings } from './sessions-at-risk.ts';
import { meshFederationFindings, readSite } from './site.ts';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';

// What speaks against the two rounds of a server's swap. Nothing here changes anything.

/** With the gateway's token and certificates, so that a success proves them. */
export function apiOf(files: ServerFiles, consulPorts: 'front' | 'behind' | 'gateway', given?: string): Api {
  const {
    token: own,
    tokenFile,
    caFile,
    certFile,
    keyFile,
    tlsServerName,
    tlsSkipVerify,
  } = files.gateway.migration;
  const token = given ?? (tokenFile === undefined ? own : textOf(tokenFile).trim());
  if (consulPorts === 'gateway') return agentApi({ httpAddr: `unix://${socketOf(files)}`, token });
  const tls = {
    [caFile === files.consul.httpsTls.caPath ? 'CONSUL_CAPATH' : 'CONSUL_CACERT']: caFile,
    CONSUL_CLIENT_CERT: certFile,
    CONSUL_CLIENT_KEY: keyFile,
    CONSUL_TLS_SERVER_NAME: tlsServerName,
    CONSUL_HTTP_SSL_VERIFY: String(!tlsSkipVerify),
  };
  return agentApi({ httpAddr: urlOf(files[consulPorts]), token }, tls);
}

/** For both rounds, while Consul has the ports. `settings`: the `DebugConfig` that Consul's files give. */
export async function inspectServer(
  files: ServerFiles,
  settings: object,
): Promise<{ readonly findings: readonly Finding[]; readonly results: Results }> {
  const { consul, gateway, behind } = files;
  const api = apiOf(files, 'front');
  const self = await api.checked('/v1/agent/self', selfForm);
  const site = await readSite(api);
  const stored = readConsulFiles(consul);
  const host = hostRegistrations(consul, stored);
  const readRunning = async (): Promise<Running> => ({
    services: await api.checked('/v1/agent/services', servicesForm),
    results: resultsOf(await api.checked('/v1/agent/checks', checksForm)),
  });
  const running = await readRunning();
  const expected = gateway.bootstrap ? 1 : gateway.bootstrapExpect;
  const findings = [
    ...identityFindings({ ...consul, server: true }, nodeIdOf(consul), self),
    ...site.findings,
    ...meshFederationFindings((field) => (self.DebugConfig as Record<string, unknown>)[field]),
    gateway.datacenter !== consul.datacenter &&
      blocks(
        `this server is in ${consul.datacenter}, and has the gateway's file of ${gateway.datacenter}: install the right one`,
      ),
    expected !== site.servers.length &&
      blocks(
        `Consul has ${plural(site.servers.length, 'server')}, and the gateway's file has bootstrap_expect = ${expected}: write it again with "grapevine migrate init"`,
      ),
    gateway.nodeName !== consul.nodeName &&
      blocks("the gateway must have the name of Consul's server: remove node_name from its file"),
    (await isListening(behind)) &&
      blocks(`${urlOf(behind)} is in use, and Consul needs it behind the gateway`),
    ...(await processFindings(files)),
    ...pathFindings(consul),
    ...writeFindings(files, site.hosts),
    ...grpcFindings(files, self.DebugConfig),
    ...(site.hosts.length > 0 ? attachFindings(files) : []),
    ...(await tokenFindings(files, host.services.length + host.checks.length > 0)),
    ...differenceFindings(consul, self.DebugConfig, settings),
    ...unmovableFindings(stored, host),
    ...(await lastingDifferences(consul, runningFindings(self, running, host, stored), async () => [
      await api.checked('/v1/agent/self', selfForm),
      await readRunning(),
    ])),
  ].filter((each) => each !== false);
  return { findings, results: running.results };
}

/** For the first round only. It runs each check once. */
export async function joinFindings(
  { consul, gateway }: ServerFiles,
  results: Results,
): Promise<readonly Finding[]> {
  const taken: Finding[] = [];
  for (const [key, port] of Object.entries({
    serf_lan: gateway.ports.serfLan,
    serf_wan: gateway.ports.serfWan,
  }))
    if (port > 0 && (await isListening({ host: gateway.advertiseAddr, port })))
      taken.push(
        blocks(`the gateway's gossip port ${port} is in use: set ports.${key} and retry_join in its file`),
      );
  const forHosts = gateway.hostListener?.port;
  if (forHosts !== undefined && (await isListening({ host: gateway.advertiseAddr, port: forHosts })))
    taken.push(
      blocks(`port ${forHosts} is in use, and the gateway needs it for hosts: end what listens there`),
    );
  const { checks } = hostRegistrations(consul, readConsulFiles(consul));
  const hasScripts = checks.some(({ definition }) => definition.args.length > 0);
  return [
    ...taken,
    ...(await leftOutFindings(consul)),
    ...checkFindings(results, await probeOnce(consul, checks)),
    ...(hasScripts
      ? [note('Consul and the gateway both run the checks of this server, so its scripts run twice as often')]
      : []),
  ];
}

/** What a restart of Consul costs. It forgets the results of all checks but TTLs. */
export async function restartFindings(
  { consul, gateway }: ServerFiles,
  api: Api,
  bound: readonly string[],
): Promise<readonly Finding[]> {
  const probes = hostRegistrations(consul, readConsulFiles(consul))
    .checks.filter(({ definition, maintenance, source }) => {
      const startsPassing = source === 'config' && definition.status === 'passing';
      return !maintenance && definition.ttlNs === 0 && !startsPassing;
    })
    .map(({ definition }) => definition);
  const sessions = await nodeSessions(consul, api);
  const ending = sessions.flatMap(({ Name, checkIds }) => {
    const probe = probes.find(({ checkId }) => checkIds.includes(checkId));
    return probe === undefined
      ? []
      : loses(
          `session ${JSON.stringify(Name)} ends with its locks, because it depends on check ${JSON.stringify(probe.checkId)}: make a switchover first`,
        );
  });
  const longestMs = Math.max(0, ...probes.map(({ intervalNs }) => intervalNs / nsPerMs));
  return [
    ...ending,
    // Nobody judges the only server.
    ...(gateway.bootstrap ? hostsFileFindings(consul) : await slowRestartFindings(consul, api, sessions)),
    gateway.bootstrap &&
      note(
        "this is Consul's only server, so the whole datacenter has no leader for up to 10 s" +
          // Consul tests the servers of another datacenter every two to three minutes, and trusts a failed test until the next one.
          (gateway.join.retryJoinWan.length > 0
            ? '. The Consul of another datacenter may then refuse requests to this one for up to 3 minutes'
            : ''),
      ),
    bound.length > 0 &&
      (sessions.length > 0 ? loses : note)(
        `${bound.join(', ')} restart with Consul (BindsTo=), and give up their locks`,
      ),
    probes.length > 0 &&
      note(
        `as after any restart of Consul, these checks are critical until they run, for up to ${duration(longestMs)}: ${probes.map(({ checkId }) => checkId).join(', ')}`,
      ),
  ].filter((each) => each !== false);
}

async function processFindings({ consul }: ServerFiles): Promise<readonly Finding[]> {
  const found = findConsulProcess(consul);
  if (!found.ok) return [blocks(found.error)];
  const { restarter } = await supervisionOf(found.value.pid);
  return restarter === 'its container runtime'
    ? [blocks('Consul runs in a container, which swaps itself with the image of "grapevine migrate init"')]
    : [];
}

/** Tokens that were set by API and not persisted would be lost at Consul's restart too. */
async function tokenFindings(files: ServerFiles, hasServices: boolean): Promise<readonly Finding[]> {
  const { consul, gateway } = files;
  const tokens = agentTokens(consul);
  const isKept = (persistedTokens(consul).get('default') || gateway.acl.defaultToken) !== '';
  const opening = openingFindings(files, consul.fleetAcl.enabled && isKept);
  if (!consul.fleetAcl.enabled) return opening;
  const { SecretID } = await apiOf(files, 'front', '')
    .checked('/v1/acl/token/self', z.object({ SecretID: z.string() }))
    .catch(() => ({ SecretID: 'anonymous' }));
  // Consul shows no other token, so that of DNS is told by its effect.
  const seen = await apiOf(files, 'front', tokens.get('dns') || tokens.get('default'))
    .checked(`/v1/catalog/node/${encodeURIComponent(consul.nodeName)}`, z.unknown())
    .catch(() => null);
  const hasOtherDnsToken = seen === null && (await resolvesOwnNode(consul));
  const { persistsTokens, defaultPolicy } = consul.fleetAcl;
  const mayLoseAgentToken = !persistsTokens && defaultPolicy === 'deny' && nodeToken(tokens) === '';
  const remedy = `Put it into acl.tokens in Consul's files`;
  return [
    ...opening,
    !['anonymous', tokens.get('default')].includes(SecretID) &&
      loses(`Consul has a default token that was set by API, and that its restart would lose. ${remedy}`),
    hasOtherDnsToken &&
      loses(`Consul has a token for DNS that was set by API, and that its restart would lose. ${remedy}`),
    mayLoseAgentToken &&
      (hasServices && (await mayHaveAgentToken(files)) ? loses : note)(
        `these files give no agent token, and Consul's restart loses one that was set by API. ${remedy}`,
      ),
  ].filter((each) => each !== false);
}

/** Consul stores the coordinate of a node only with its agent token, at most half a minute after that was set. */
async function mayHaveAgentToken(files: ServerFiles): Promise<boolean> {
  const { gossip, nodeName } = files.consul;
  if (gossip.disableCoordinates) return true;
  const path = `/v1/coordinate/node/${encodeURIComponent(nodeName)}`;
  return (await apiOf(files, 'front').statusOf(path)) !== 404;
}

export function persistedTokens({ fleetAcl, dataDir }: AgentConfig): AgentTokens {
  return new AgentTokens({}, fleetAcl.persistsTokens ? dataDir : undefined);
}
