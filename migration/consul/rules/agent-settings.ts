import { z } from 'zod';
import { parseGoDuration } from '../../../compat/wire/go-duration.ts';

// The settings that a Consul agent shows in `/v1/agent/self`, as far as clients notice them and the gateways implement them. They
// are compared and never adopted, so that an upgrade of the gateways changes no response.

/** A setting in which Consul departs from its own default. `value` is written as in HCL. */
export interface Departure {
  readonly key: string;
  readonly value: string;
}

/** The key of the configuration, the field of `DebugConfig`, and what Consul shows there by default. No row holds a secret. */
const settings: readonly (readonly [key: string, field: string, byDefault: unknown])[] = [
  ['domain', 'DNSDomain', 'consul.'],
  ['alt_domain', 'DNSAltDomain', ''],
  ['recursors', 'DNSRecursors', []],
  ['session_ttl_min', 'SessionTTLMin', '0s'],
  ['dns_config.only_passing', 'DNSOnlyPassing', false],
  ['dns_config.allow_stale', 'DNSAllowStale', true],
  ['dns_config.max_stale', 'DNSMaxStale', '87600h'],
  ['dns_config.node_ttl', 'DNSNodeTTL', '0s'],
  ['dns_config.service_ttl', 'DNSServiceTTL', {}],
  ['dns_config.a_record_limit', 'DNSARecordLimit', 0],
  ['dns_config.udp_answer_limit', 'DNSUDPAnswerLimit', 3],
  ['dns_config.enable_truncate', 'DNSEnableTruncate', false],
  ['dns_config.disable_compression', 'DNSDisableCompression', false],
  ['dns_config.enable_additional_node_meta_txt', 'DNSNodeMetaTXT', true],
  ['dns_config.recursor_strategy', 'DNSRecursorStrategy', 'sequential'],
  ['dns_config.recursor_timeout', 'DNSRecursorTimeout', '2s'],
  ['dns_config.soa.expire', 'DNSSOA.Expire', 86_400],
  ['dns_config.soa.min_ttl', 'DNSSOA.Minttl', 0],
  ['dns_config.soa.refresh', 'DNSSOA.Refresh', 3600],
  ['dns_config.soa.retry', 'DNSSOA.Retry', 600],
  ['limits.kv_max_value_size', 'KVMaxValueSize', 512 * 1024],
  ['limits.txn_max_req_len', 'TxnMaxReqLen', 512 * 1024],
  ['http_config.block_endpoints', 'HTTPBlockEndpoints', []],
  ['http_config.allow_write_http_from', 'AllowWriteHTTPFrom', []],
  ['acl.down_policy', 'ACLDownPolicy', 'extend-cache'],
];

export const comparedKeys: readonly string[] = settings.map(([key]) => key);

const fields = z.record(z.string(), z.unknown());
const selfForm = z.object({
  Config: z.object({ NodeName: z.string(), Server: z.boolean() }),
  DebugConfig: fields,
});

export interface AgentSelf {
  readonly node: string;
  readonly isServer: boolean;
  readonly departures: readonly Departure[];
}

/** Undefined: the text is not the response of a Consul agent. */
export function agentSelfOf(text: string): AgentSelf | undefined {
  const self = parsed(text);
  if (self === undefined) return undefined;
  // Consul 1.11 moved some settings of ACLs into a block.
  const config = { ...self.DebugConfig, ...fields.safeParse(self.DebugConfig['ACLResolverSettings']).data };
  const departures = settings.flatMap(([key, field, byDefault]) => {
    const value = field
      .split('.')
      .reduce<unknown>((block, name) => fields.safeParse(block).data?.[name], config);
    return isDefault(key, value, byDefault) ? [] : [{ key, value: hclOf(value) }];
  });
  return { node: self.Config.NodeName, isServer: self.Config.Server, departures };
}

/** How many connections the agent allows one address. */
export function connectionLimitOf(text: string): number | undefined {
  const limit = parsed(text)?.DebugConfig['HTTPMaxConnsPerClient'];
  return typeof limit === 'number' ? (limit > 0 ? limit : Infinity) : undefined;
}

/** The settings as lines of HCL, to paste into a configuration file. */
export function settingsBlock(departures: readonly Departure[], indent = ''): readonly string[] {
  const heads = new Set(departures.map(({ key }) => key.split('.')[0]));
  return [...heads].flatMap((head) => {
    const plain = departures.find(({ key }) => key === head);
    if (plain !== undefined) return [`${indent}${head} = ${plain.value}`];
    const inner = departures
      .filter(({ key }) => key.startsWith(`${head}.`))
      .map(({ key, value }) => ({ key: key.slice(key.indexOf('.') + 1), value }));
    return [`${indent}${head} {`, ...settingsBlock(inner, `${indent}  `), `${indent}}`];
  });
}

function parsed(text: string): z.infer<typeof selfForm> | undefined {
  try {
    return selfForm.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}

/** A field that this version of Consul lacks counts as the default. */
function isDefault(key: string, value: unknown, byDefault: unknown): boolean {
  if (value === undefined || value === null) return true;
  // Consul shows 0 where its own minimum of ten seconds applies.
  if (key === 'session_ttl_min' && value === '10s') return true;
  return comparable(value) === comparable(byDefault);
}

function comparable(value: unknown): string | number {
  if (typeof value !== 'string') return JSON.stringify(value);
  const duration = parseGoDuration(value);
  return duration.ok ? duration.value : value.toLowerCase().replace(/\.$/, '');
}

function hclOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(hclOf).join(', ')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const entries = Object.entries(value).map(([name, each]) => `${JSON.stringify(name)} = ${hclOf(each)}`);
  return `{ ${entries.join(', ')} }`;
}
