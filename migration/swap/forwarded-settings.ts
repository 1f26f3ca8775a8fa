import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { hostBytesMax } from '../../compat/light/host-settings.ts';
import type { ApiSettings } from '../consul/rules/agent-settings.ts';
import { loses, note, type Finding } from './findings.ts';

// Consul applies some settings at the agent that a client asks. A host's own agent did so before its swap. Afterwards its requests
// reach Consul through the API of a server, which applies the server's values.

const ownPaths = '/v1/agent';

/** `server`: the settings of the server to which the gateways forward. Undefined: they forward nothing, or do not tell. */
export function forwardedSettingsFindings(
  host: AgentConfig,
  server: ApiSettings | undefined,
): readonly Finding[] {
  const { limits, http } = host;
  const sizes = [
    ['limits.kv_max_value_size', limits.kvValueBytesMax, server?.kvValueBytesMax],
    // Consul takes the greater of both limits for a transaction.
    [
      'limits.txn_max_req_len',
      limits.txnBytesMax,
      server && Math.max(server.txnBytesMax, server.kvValueBytesMax),
    ],
  ] as const;
  const lowered = [
    ...sizes,
    ['http_config.max_header_bytes', http.headerBytesMax, server?.headerBytesMax] as const,
  ];
  const blocked = server?.blockEndpoints.filter(
    (prefix) => !prefix.startsWith(ownPaths) && !http.blockEndpoints.some((own) => prefix.startsWith(own)),
  );
  return [
    ...lowered.map(
      ([key, own, theirs = Infinity]) =>
        own > theirs &&
        loses(
          `this host has ${key} = ${own}, but its requests will pass Consul's server, which allows ${theirs}: ` +
            "raise that key in the files of Consul's servers and of the gateways, and restart them",
        ),
    ),
    ...sizes.map(
      ([key, own, theirs = Infinity]) =>
        own <= theirs &&
        own > hostBytesMax &&
        note(
          `this host has ${key} = ${own}. Above ${hostBytesMax}, it counts only if the gateways have it too`,
        ),
    ),
    blocked !== undefined &&
      blocked.length > 0 &&
      loses(
        `this host's requests will pass Consul's server, whose http_config.block_endpoints refuses ${blocked.map((each) => JSON.stringify(each)).join(', ')} ` +
          "until the migration is finished. If no program on this host needs them, add them to this host's http_config.block_endpoints",
      ),
    server?.translatesWanAddrs === !host.translateWanAddrs &&
      loses(
        `this host has translate_wan_addrs = ${host.translateWanAddrs}, but Consul's server has ${!host.translateWanAddrs}, and that decides the ` +
          'addresses of other datacenters until the cutover: give the servers the same value',
      ),
    server?.validatesKeys === true &&
      host.given.disable_kv_key_validation === true &&
      loses(
        "this host has disable_kv_key_validation, but its requests will pass Consul's server, which refuses such keys: set it on Consul's servers too",
      ),
    server !== undefined &&
      server.discoveryStaleMsMax !== http.discoveryStaleMsMax &&
      note(
        "until the cutover, the discovery_max_stale of Consul's server applies to this host's reads of the catalog, and it differs from this host's",
      ),
  ].filter((finding) => finding !== false);
}
