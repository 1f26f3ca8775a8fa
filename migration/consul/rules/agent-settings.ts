import { z } from 'zod';
import { nsPerMs, parseGoDuration } from '../../../compat/wire/go-duration.ts';
import { settings, type Fields, type Setting } from './settings-table.ts';

// Reads the settings of settings-table.ts from `/v1/agent/self`. They are compared and never adopted, so that an upgrade of the
// gateways changes no response.

/** A setting in which Consul departs from its own default. `value` is written as in HCL. */
export interface Departure {
  readonly key: string;
  readonly value: string;
}

const serverSettings = settings.filter(({ of }) => of !== 'hosts');

/** Undefined: a later release has added the key. */
export function settingOf(key: string): Setting | undefined {
  return settings.find((each) => each.key === key);
}

/** The keys of Consul's servers that a configuration sets, under any of their names. */
export function setKeysOf(isSet: (key: string) => boolean): readonly string[] {
  return serverSettings.filter(({ key, aliases }) => [key, ...aliases].some(isSet)).map(({ key }) => key);
}

const fields = z.record(z.string(), z.unknown());
const selfForm = z.object({
  Config: z.object({ NodeName: z.string(), Server: z.boolean() }),
  DebugConfig: fields,
});

export interface AgentSelf {
  readonly node: string;
  readonly isServer: boolean;
  /** In the settings that carry over from a server to the gateways. */
  readonly departures: readonly Departure[];
  readonly fields: Fields;
}

/** Undefined: the text is not the response of a Consul agent. */
export function agentSelfOf(text: string): AgentSelf | undefined {
  const self = parsed(text);
  if (self === undefined) return undefined;
  const shown = fieldsOf(self.DebugConfig);
  const departures = serverSettings.flatMap(({ key, read, byDefault }) =>
    departure(key, read(shown), byDefault),
  );
  return { node: self.Config.NodeName, isServer: self.Config.Server, departures, fields: shown };
}

/** The settings of a host's agent that its successor would not have, with the agent's values. Both are a `DebugConfig`. */
export function hostDifferences(
  agent: object,
  successor: object,
): readonly (Departure & Pick<Setting, 'refuses'>)[] {
  const [before, after] = [fieldsOf(agent), fieldsOf(successor)];
  return settings
    .filter(({ of }) => of !== 'servers')
    .flatMap(({ key, read, byDefault, refuses }) =>
      departure(key, read(before), read(after) ?? byDefault).map((each) => ({ ...each, refuses })),
    );
}

/** What to know before these values are pasted, in sentences. */
export function cautionsOf(departures: readonly Departure[]): readonly string[] {
  return departures.flatMap(({ key, value }) =>
    value.includes('= "hidden"')
      ? `Consul shows some values of ${key} as "hidden": copy those from its files`
      : (settingOf(key)?.caution ?? []),
  );
}

/** The ports of the API at the address that the agent advertises, as in `http:8500`. `consul.service.consul` leads there. */
export function apiPortsOf(shown: Fields): readonly string[] {
  const reached = new Set(['0.0.0.0', '::', shown('AdvertiseAddrLAN'), shown('BindAddr')]);
  return ['http', 'https'].flatMap((scheme) =>
    z
      .array(z.string())
      .catch([])
      .parse(shown(`${scheme.toUpperCase()}Addrs`))
      .flatMap((listener) => {
        const [, host = '', port] = /^tcp:\/\/\[?(.*?)\]?:(\d+)$/.exec(listener) ?? [];
        return reached.has(host) ? `${scheme}:${port}` : [];
      }),
  );
}

/** What a server applies to the requests that reach its HTTP API. */
export interface ApiSettings {
  readonly kvValueBytesMax: number;
  readonly txnBytesMax: number;
  readonly headerBytesMax: number;
  readonly blockEndpoints: readonly string[];
  /** If omitted: there is no other datacenter. */
  readonly translatesWanAddrs?: boolean;
  /** Consul does so since 1.22. */
  readonly validatesKeys: boolean;
  readonly discoveryStaleMsMax: number;
}

export function apiSettingsOf(shown: Fields, isFederated: boolean): ApiSettings {
  const valueOf = (key: string): unknown => settingOf(key)?.read(shown) ?? settingOf(key)?.byDefault;
  const stale = parseGoDuration(String(valueOf('discovery_max_stale')));
  return {
    kvValueBytesMax: Number(valueOf('limits.kv_max_value_size')),
    txnBytesMax: Number(valueOf('limits.txn_max_req_len')),
    headerBytesMax: Number(valueOf('http_config.max_header_bytes')),
    blockEndpoints: z.array(z.string()).catch([]).parse(valueOf('http_config.block_endpoints')),
    ...(isFederated && { translatesWanAddrs: valueOf('translate_wan_addrs') === true }),
    validatesKeys: shown('DisableKVKeyValidation') === false,
    discoveryStaleMsMax: stale.ok ? stale.value / nsPerMs : 0,
  };
}

/** How many connections the agent allows one address. */
export function connectionLimitOf(text: string): number | undefined {
  const limit = parsed(text)?.DebugConfig['HTTPMaxConnsPerClient'];
  return typeof limit === 'number' ? (limit > 0 ? limit : Infinity) : undefined;
}

/** The settings as lines of HCL, to paste into a configuration file. */
export function settingsBlock(departures: readonly Departure[]): readonly string[] {
  return [...cautionsOf(departures).map((caution) => `# ${caution}.`), ...blockLines(departures, '')];
}

function blockLines(departures: readonly Departure[], indent: string): readonly string[] {
  const heads = new Set(departures.map(({ key }) => key.split('.')[0]));
  return [...heads].flatMap((head) => {
    const plain = departures.find(({ key }) => key === head);
    if (plain !== undefined) return [`${indent}${head} = ${plain.value}`];
    const inner = departures
      .filter(({ key }) => key.startsWith(`${head}.`))
      .map(({ key, value }) => ({ key: key.slice(key.indexOf('.') + 1), value }));
    return [`${indent}${head} {`, ...blockLines(inner, `${indent}  `), `${indent}}`];
  });
}

function parsed(text: string): z.infer<typeof selfForm> | undefined {
  try {
    return selfForm.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}

function fieldsOf(debugConfig: object): Fields {
  // Consul 1.11 moved some settings of ACLs into a block.
  const config = { ...debugConfig, ...(fieldOf(debugConfig, 'ACLResolverSettings') as object | undefined) };
  return (...paths) =>
    paths.map((path) => path.split('.').reduce(fieldOf, config)).find((value) => value !== undefined);
}

function fieldOf(block: unknown, name: string): unknown {
  return (block as Record<string, unknown> | undefined)?.[name] ?? undefined;
}

function departure(key: string, value: unknown, other: unknown): readonly Departure[] {
  return value === undefined || comparable(value) === comparable(other) ? [] : [{ key, value: hclOf(value) }];
}

function comparable(value: unknown): unknown {
  if (typeof value === 'object' && value !== null) {
    // Consul hides the value of an entry that has such a name.
    const entries = Object.entries(value).map(([name, each]) =>
      JSON.stringify([name, /key|token|secret/i.test(name) || comparable(each)]),
    );
    return entries.toSorted().join();
  }
  if (typeof value !== 'string') return value;
  const duration = parseGoDuration(value);
  return duration.ok ? duration.value : value.toLowerCase().replace(/\.$/, '');
}

export function hclOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(hclOf).join(', ')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const entries = Object.entries(value).map(([name, each]) => `${JSON.stringify(name)} = ${hclOf(each)}`);
  return `{ ${entries.join(', ')} }`;
}

/** Whether the agent has the data directory of HashiCorp's or Bitnami's image. From outside, nothing else shows a container. */
export function hasImageDataDir(shown: Fields): boolean {
  return /^\/(consul\/data|bitnami\/consul)\/?$/.test(String(shown('DataDir')));
}

/** Whether the agent's API listens on all addresses of its machine. */
export function listensEverywhere(shown: Fields): boolean {
  return ['HTTPAddrs', 'HTTPSAddrs'].some((name) => /tcp:\/\/(0\.0\.0\.0|\[::\]):/.test(String(shown(name))));
}
