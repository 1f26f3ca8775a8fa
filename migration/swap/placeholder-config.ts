import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';

/** The placeholder outlives its light agent by this long, which is enough for a restart. */
const graceSeconds = 15;

/**
 * Runs inside the placeholder, as a check, and kills it when the file `$0` stops changing. So the placeholder needs no other process
 * to end. The script counts rounds, because the clock may be set.
 */
const guard = `PATH=/usr/bin:/bin:$PATH last= silent=0
while [ $silent -lt ${graceSeconds} ] && [ -e "$0" ]; do
  sleep 1
  kill -0 $PPID || exit 2
  read -r beat <"$0"
  if [ "$beat" = "$last" ]; then silent=$((silent + 1)); else silent=0; fi
  last=$beat
done
kill -9 $PPID`;

/** The light agent changes this file every second. */
export const beatFile = (directory: string): string => join(directory, 'beat');

/** The configuration of a Consul process that only gossips, as JSON. It has no client port, service, token or TLS. */
export function placeholderConfig(config: AgentConfig, nodeId: string, directory: string): string {
  const { given } = config;
  return JSON.stringify(
    {
      node_name: config.nodeName,
      node_id: nodeId,
      datacenter: config.datacenter,
      data_dir: directory,
      bind_addr: config.bindAddr,
      advertise_addr: config.advertiseAddr,
      serf_lan: given.serf_lan,
      ports: { serf_lan: config.ports.serfLan, http: -1, https: -1, dns: -1, grpc: -1 },
      retry_join: [...(given.start_join ?? []), ...(given.retry_join ?? [])],
      retry_interval: '5s',
      rejoin_after_leave: true,
      encrypt: given.encrypt,
      encrypt_verify_incoming: given.encrypt_verify_incoming,
      encrypt_verify_outgoing: given.encrypt_verify_outgoing,
      disable_keyring_file: given.disable_keyring_file,
      serf_lan_allowed_cidrs: given.serf_lan_allowed_cidrs,
      gossip_lan: given.gossip_lan,
      advertise_reconnect_timeout: given.advertise_reconnect_timeout,
      // This makes it mute: an agent reads twice before it writes to the catalog, and may make only one request.
      limits: { rpc_rate: 1e-9, rpc_max_burst: 1 },
      disable_coordinates: true,
      disable_update_check: true,
      leave_on_terminate: false,
      skip_leave_on_interrupt: false,
      log_level: 'warn',
      enable_local_script_checks: true,
      checks: [
        {
          name: 'light-agent',
          args: ['/bin/sh', '-c', guard, beatFile(directory)],
          interval: '1s',
          timeout: '87600h',
        },
      ],
    },
    undefined,
    2,
  );
}

/** Whether two configurations describe one member. Consul refuses another name or address until the old member has left. */
export function isSameMember(a: string, b: string): boolean {
  return memberLines(a) === memberLines(b);
}

function memberLines(config: string): string | undefined {
  return config.match(/"(node_name|datacenter|advertise_addr)": ".*"|"serf_lan": \d+/g)?.join();
}
