import type { AgentConfig } from './agent-config.ts';
import { showValue } from './problems.ts';
import { resolveAgentTls } from './resolve-serving.ts';
import type { Settings } from './settings.ts';
import { combinedKeys } from './own-keys.ts';

type Light = Pick<AgentConfig, 'gateways' | 'gatewayTls' | 'plaintextProblem' | 'reconnect'>;

/** An agent asks all of them whenever it chooses one. */
const gatewaysMax = 64;

/** Keys of a Consul client's configuration that are about the gossip pool, and those that only gateways follow. */
const unusedKeys = ['retry_join', 'start_join', 'migration', 'ui', 'ui_config'] as const;

/** As `gateway_tls_server_name`, it takes every certificate of the CA, as Consul does without `verify_server_hostname`. */
export const anyServerName = '*';

/** The name that `verify_server_hostname` expects of a server. */
export function serverCertificateName({ datacenter, dns }: Pick<AgentConfig, 'datacenter' | 'dns'>): string {
  return `server.${datacenter}.${dns.domain.slice(0, -1)}`;
}

/** Settings of a light agent, and of the gateways that light agents attach to. */
export function resolveLight(settings: Settings, isServer: boolean, usualName: string): Light {
  const { set } = settings;
  const given = combinedKeys.gateways.read(settings);
  const key = 'grapevine.gateways';
  const gateways = [...new Set(given.flatMap((address) => originOf(settings, address) ?? []))];
  if (gateways.length > gatewaysMax)
    settings.reject(key, `${key} has ${gateways.length} addresses`, `at most ${gatewaysMax}`);
  if (given.length > 0 && isServer) {
    settings.reject(
      key,
      `${key} makes this a light agent, which cannot be a server: remove it, or server = true and -dev`,
    );
  }
  const unused = given.length === 0 ? [] : unusedKeys.filter((name) => set[name] !== undefined);
  if (unused.length > 0)
    settings.warn(
      `a light agent does not use ${unused.join(', ')}: keep them for as long as you may go back to Consul's agent, which needs them`,
    );
  const isTls = gateways.some((address) => address.startsWith('https:'));
  return {
    gateways,
    gatewayTls: isTls ? gatewayTls(settings, usualName) : undefined,
    plaintextProblem: plaintextProblem(settings, gateways),
    reconnect: reconnect(settings, given.length > 0),
  };
}

function gatewayTls(settings: Settings, usualName: string): Light['gatewayTls'] {
  const { set } = settings;
  const files = resolveAgentTls(settings);
  const serverName = combinedKeys.gatewayName.read(settings);
  if (serverName !== anyServerName) return { ...files, serverName };
  const { verify_server_hostname } = { ...set, ...set.tls?.defaults, ...set.tls?.internal_rpc };
  // Without a CA, the certificate of any web site would do.
  const needsName = verify_server_hostname === true || (files.caFile ?? files.caPath) === undefined;
  return { ...files, serverName: needsName ? usualName : serverName };
}

function reconnect(settings: Settings, isLight: boolean): Light['reconnect'] {
  const key = 'advertise_reconnect_timeout';
  const ms = settings.durationMs(key, settings.set[key], 0);
  if (ms === 0) return undefined;
  if (isLight && ms > 0) return { ms: Math.ceil(ms), region: combinedKeys.region.read(settings) };
  settings.warn(`${key} is ignored: ${isLight ? 'it is negative' : 'it applies only to light agents'}`);
  return undefined;
}

/** As in Consul, `verify_server_hostname` implies `verify_outgoing`. */
function plaintextProblem({ set }: Settings, gateways: readonly string[]): string | undefined {
  const given = { ...set, ...set.tls?.defaults, ...set.tls?.internal_rpc };
  const key = (['verify_outgoing', 'verify_server_hostname'] as const).find((name) => given[name] === true);
  const plain = gateways.filter((address) => address.startsWith('http:'));
  if (key === undefined || plain.length === 0) return undefined;
  return (
    `${key} requires TLS, but tokens would travel over plain HTTP to ${plain.join(', ')}. Name the HTTPS ports of the ` +
    'gateways in grapevine.gateways or -gateway, such as "https://10.0.0.1:8501"'
  );
}

function originOf(settings: Settings, address: string): string | undefined {
  const hasScheme = address.includes('://');
  const url = URL.parse(hasScheme ? address : `http://${address}`);
  const isPlain = url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`;
  if (isPlain) return hasScheme || /:\d+$/.test(address) ? url.origin : `${url.origin}:8500`;
  settings.reject(
    'grapevine.gateways',
    `grapevine.gateways: ${address.includes('@') ? 'an address with credentials' : showValue(address)}`,
    'addresses of the HTTP API such as "https://10.0.0.1:8501" or "10.0.0.1:8500"',
  );
  return undefined;
}
