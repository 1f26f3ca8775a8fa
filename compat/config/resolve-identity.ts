import { metaPairProblem, metaPairsMax } from '../../src/state/catalog/meta.ts';
import type { AgentConfig } from './agent-config.ts';
import { showValue } from './problems.ts';
import type { Settings } from './settings.ts';
import { combinedKeys } from './own-keys.ts';

type Identity = Pick<
  AgentConfig,
  | 'nodeName'
  | 'nodeId'
  | 'disableHostNodeId'
  | 'nodeMeta'
  | 'locality'
  | 'datacenter'
  | 'primaryDatacenter'
  | 'region'
  | 'devMode'
  | 'dataDir'
  | 'stateInMemory'
  | 'server'
  | 'bootstrap'
  | 'bootstrapExpect'
>;

const datacenterPattern = /^[a-z0-9_-]+$/;
const uuidPattern = /^[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}$/i;
/** Names that DNS can query (RFC 1123 labels). */
const dnsLabelPattern = /^[A-Za-z0-9-]+$/;
/** Consul's gossip refuses longer names. */
const nodeNameBytesMax = 128;
/** Longest name of a region. */
export const regionBytesMax = 128;

/** Settings for the gateway's identity and role. */
export function resolveIdentity(settings: Settings): Identity {
  const { set, devMode } = settings;
  const datacenter = resolveDatacenter(settings);
  const primary = (set.primary_datacenter ?? set.acl_datacenter ?? '').toLowerCase();
  if (primary !== '' && !datacenterPattern.test(primary)) {
    settings.reject(
      'primary_datacenter',
      `primary_datacenter cannot be "${primary}". Please use only [a-z0-9-_]`,
    );
  }
  const dataDir = set.data_dir === '' ? undefined : set.data_dir;
  if (dataDir === undefined && !devMode) {
    settings.reject(
      'data_dir',
      'data_dir cannot be empty: give -data-dir=PATH or data_dir in a file, a directory that only this gateway ' +
        'uses; or -dev to try things out with everything in memory',
    );
  }
  const region = combinedKeys.region.read(settings);
  if (region === '') settings.reject('grapevine.region', 'grapevine.region cannot be empty');
  if (region !== undefined && Buffer.byteLength(region) > regionBytesMax) {
    settings.reject(
      'grapevine.region',
      `grapevine.region ${showValue(region)} is ${Buffer.byteLength(region)} bytes long`,
      `1 to ${regionBytesMax} bytes`,
    );
  }
  return {
    nodeName: resolveNodeName(settings),
    nodeId: resolveNodeId(settings),
    disableHostNodeId: set.disable_host_node_id ?? true,
    nodeMeta: resolveNodeMeta(settings),
    locality: { region: set.locality?.region ?? '', zone: set.locality?.zone ?? '' },
    datacenter,
    primaryDatacenter: primary === '' ? datacenter : primary,
    region: region ?? datacenter,
    devMode,
    dataDir,
    stateInMemory: devMode,
    ...resolveRole(settings),
  };
}

function resolveDatacenter(settings: Settings): string {
  const datacenter = (settings.set.datacenter ?? 'dc1').toLowerCase();
  if (datacenter === '') settings.reject('datacenter', 'datacenter cannot be empty');
  else if (!datacenterPattern.test(datacenter)) {
    settings.reject('datacenter', `datacenter cannot be "${datacenter}". Please use only [a-z0-9-_]`);
  }
  return datacenter;
}

function resolveNodeName(settings: Settings): string {
  const name = settings.set.node_name ?? '';
  if (name === '') return settings.host.hostname;
  if (name.trim() === '') settings.reject('node_name', 'node_name cannot be empty');
  if (Buffer.byteLength(name) > nodeNameBytesMax) {
    settings.reject(
      'node_name',
      `node_name ${showValue(name)} is ${Buffer.byteLength(name)} bytes long`,
      `1 to ${nodeNameBytesMax} bytes`,
    );
  }
  if (!dnsLabelPattern.test(name)) {
    settings.warn(
      `Node name "${name}" will not be discoverable via DNS due to invalid characters. Valid characters include ` +
        'all alpha-numerics and dashes.',
    );
  } else if (name.length > 63) {
    settings.warn(
      `Node name "${name}" will not be discoverable via DNS due to it being too long. Valid lengths are between ` +
        '1 and 63 bytes.',
    );
  }
  return name;
}

function resolveNodeId(settings: Settings): string | undefined {
  const id = settings.set.node_id;
  if (id === undefined || id === '') return undefined;
  if (!uuidPattern.test(id)) {
    settings.reject(
      'node_id',
      `node_id: specified NodeID is invalid: ${showValue(id)}`,
      'a UUID such as "40e4a748-2192-161a-0510-9bf59fe950b5"',
    );
  }
  return id.toLowerCase();
}

function resolveNodeMeta(settings: Settings): Readonly<Record<string, string>> {
  const meta = settings.set.node_meta ?? {};
  const pairs = Object.entries(meta);
  if (pairs.length > metaPairsMax) {
    settings.reject(
      'node_meta',
      `node_meta invalid: Node metadata cannot contain more than ${metaPairsMax} key/value pairs`,
    );
  }
  for (const [key, value] of pairs) {
    const reason = metaPairProblem(key, value);
    if (reason !== undefined) {
      settings.reject(
        'node_meta',
        `node_meta invalid: Couldn't load metadata pair ('${key}', '${value}'): ${reason}`,
      );
    }
  }
  return meta;
}

function resolveRole(settings: Settings): Pick<Identity, 'server' | 'bootstrap' | 'bootstrapExpect'> {
  const { set, devMode } = settings;
  const server = set.server ?? devMode;
  const expect = set.bootstrap_expect ?? 0;
  const bootstrap = set.bootstrap ?? false;
  if (expect < 0) {
    settings.reject(
      'bootstrap_expect',
      `bootstrap_expect cannot be ${expect}. Must be greater than or equal to zero`,
    );
  }
  if (expect > 0 && !server)
    settings.reject('bootstrap_expect', "'bootstrap_expect > 0' requires 'server = true'");
  if (expect > 1 && bootstrap) {
    settings.reject(
      'bootstrap_expect',
      "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
    );
  }
  if (bootstrap && !server) settings.reject('bootstrap', "'bootstrap = true' requires 'server = true'");
  if (expect > 1 && devMode) {
    settings.reject('bootstrap_expect', "'bootstrap_expect > 0' not allowed in dev mode");
  }
  if (expect === 1) {
    settings.warn('BootstrapExpect is set to 1; this is the same as Bootstrap mode.');
    return { server, bootstrap: true, bootstrapExpect: 0 };
  }
  if (expect > 1) settings.warn(`bootstrap_expect > 0: expecting ${expect} servers`);
  return { server, bootstrap, bootstrapExpect: Math.max(expect, 0) };
}
