import { Resolver } from 'node:dns/promises';
import { isIPv6 } from 'node:net';
import type { AgentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { plural } from '../../compat/text/format.ts';
import { hostDifferences, settingsBlock, type Departure } from '../consul/rules/agent-settings.ts';
import { loses, note, type Finding } from './findings.ts';
import type { Gateways } from './gateways.ts';
import type { RunningAgent, Self } from './running-agent.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

// What Consul's agent has from its flags or by its API, and the light agent would not get from the files.

/** `successor`: the `DebugConfig` that the light agent would have. */
export function settingsFindings(
  config: AgentConfig,
  running: Self['DebugConfig'],
  successor: object,
): readonly Finding[] {
  const grpcPort = Math.max(running.GRPCPort ?? -1, running.GRPCTLSPort ?? -1);
  return [
    ...differenceFindings(config, running, successor),
    // A service of the mesh is a loss of its own.
    grpcPort > 0 && note(`the gRPC port ${grpcPort} closes. Only proxies of the mesh use it`),
    (running.UIConfig?.Enabled ?? running.EnableUI) === true &&
      note("this host's UI goes away: open the UI of a gateway"),
  ].filter((finding) => finding !== false);
}

/** The part that holds for a server too. */
export function differenceFindings(
  config: AgentConfig,
  running: Self['DebugConfig'],
  successor: object,
): readonly Finding[] {
  const differences = [
    ...hostDifferences(running, successor).filter(
      ({ key }) => config.server || !key.startsWith('ui_config.'),
    ),
    ...(running.ACLsEnabled && !config.fleetAcl.enabled
      ? [{ key: 'acl.enabled', value: 'true', refuses: true }]
      : []),
  ];
  const [noticed, others] = [
    differences.filter((each) => each.refuses),
    differences.filter((each) => !each.refuses),
  ];
  const watches = (running.Watches?.length ?? 0) - config.watches.length;
  return [
    noticed.length > 0 && loses(toAdd('Clients would notice', noticed)),
    others.length > 0 && note(toAdd('They change no response', others)),
    ...collectorFindings(config),
    config.given.disable_http_unprintable_char_filter === true &&
      loses(
        'disable_http_unprintable_char_filter has no effect in Grapevine, so paths with unprintable characters get 400: rename such keys',
      ),
    watches > 0 &&
      loses(
        `Consul's agent runs ${plural(watches, 'watch', 'watches')} more than these files have: add them to the files`,
      ),
    !running.DisableRemoteExec &&
      loses(
        '"consul exec" would no longer reach this host: run such commands in another way, and restart Consul\'s agent with disable_remote_exec = true',
      ),
  ].filter((finding) => finding !== false);
}

/** Consul can send to a socket file, which Grapevine cannot. */
function collectorFindings({ given, telemetry }: AgentConfig): readonly Finding[] {
  const address = given.telemetry?.dogstatsd_addr?.trim() ?? '';
  if (address === '' || telemetry.collectors.some(({ kind }) => kind === 'dogstatsd')) return [];
  return [
    loses(
      `DogStatsD would get no more metrics, because telemetry.dogstatsd_addr is ${JSON.stringify(address)} and Grapevine sends ` +
        'only over UDP: set it to an address such as "127.0.0.1:8125"',
    ),
  ];
}

function toAdd(effect: string, departures: readonly Departure[]): string {
  return [
    `Consul's agent runs with settings that these files do not give, for example by flags. ${effect}. To keep them, add this to the files:`,
    ...settingsBlock(departures),
  ].join('\n  ');
}

/** Consul hides its tokens, so they are told by their effect. The agent token and those of registrations are judged by their writes. */
export async function tokenFindings({
  config,
  tokens,
  agent,
  gateways,
}: {
  readonly config: AgentConfig;
  readonly tokens: AgentTokens;
  readonly agent: RunningAgent;
  readonly gateways: Gateways;
}): Promise<readonly Finding[]> {
  if (!config.fleetAcl.enabled) return [];
  const lost = (name: string): Finding =>
    loses(
      `Consul's agent has a ${name} token that these files do not give, as after "consul acl set-agent-token": set acl.tokens.${name}`,
    );
  const byDefault = await agent.defaultToken();
  if (![undefined, 'anonymous', tokens.get('default')].includes(byDefault)) return [lost('default')];
  const denied = await gateways.denied(
    tokens.get('dns') || tokens.get('default'),
    [['node', config.nodeName]],
    'read',
  );
  return denied.ok && denied.value.length > 0 && (await resolvesOwnNode(config)) ? [lost('dns')] : [];
}

export async function resolvesOwnNode({
  dnsListeners: [listener],
  nodeName,
  dns,
  advertiseAddr,
}: AgentConfig): Promise<boolean> {
  if (listener?.kind !== 'tcp') return false;
  const host = { '0.0.0.0': '127.0.0.1', '::': '::1' }[listener.host] ?? listener.host;
  const resolver = new Resolver({ timeout: 2000, tries: 1 });
  resolver.setServers([joinHostPort(host, listener.port)]);
  return resolver.resolve(`${nodeName}.node.${dns.domain}`, isIPv6(advertiseAddr) ? 'AAAA' : 'A').then(
    () => true,
    () => false,
  );
}
