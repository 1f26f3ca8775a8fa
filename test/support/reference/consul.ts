import { consulBinary, consulIsAtLeast, withoutGrpc } from '../real-consul.ts';
import type { Machine } from './machine.ts';
import { joinAddresses, type Surroundings, type System, webService } from './system.ts';

/** The settings of deploy/fleet, in keys that every Consul since 1.8 reads. All timings are Consul's defaults. */
function configuration(machine: Machine, { servers, tokens, gossipKey, hostToken }: Surroundings): object {
  const { lan, wan } = joinAddresses(machine, servers);
  const common = {
    node_name: machine.name,
    datacenter: machine.datacenter,
    primary_datacenter: 'dc1',
    bind_addr: machine.address,
    client_addr: machine.address,
    data_dir: machine.dataDir,
    disable_update_check: true,
    encrypt: gossipKey,
    retry_join: lan,
    retry_interval: '2s',
    ca_file: 'tls/ca.pem',
    verify_outgoing: true,
  };
  const acl = { enabled: true, default_policy: 'deny' };
  if (hostToken !== undefined) {
    const dns = { [consulIsAtLeast('1.17') ? 'dns' : 'default']: tokens.dns };
    const services = [webService(hostToken)];
    return {
      ...common,
      ports: withoutGrpc(),
      acl: { ...acl, tokens: { ...dns, agent: hostToken } },
      services,
    };
  }
  const root = machine.datacenter === 'dc1' ? { master: tokens.root } : { replication: tokens.root };
  return {
    ...common,
    server: true,
    bootstrap_expect: machine.region === 'us' && machine.datacenter === 'dc1' ? 0 : 3,
    retry_join_wan: wan,
    retry_interval_wan: '2s',
    cert_file: 'tls/server.pem',
    key_file: 'tls/server-key.pem',
    ports: { http: -1, https: 8501, ...withoutGrpc() },
    limits: { http_max_conns_per_client: 5000 },
    acl: { ...acl, enable_token_replication: true, tokens: { ...root, agent: tokens.root } },
  };
}

export const consul: System = {
  // One Raft cluster over two regions has five servers, since a sixth would tolerate no further failure.
  serverNames: (region, isFederated) =>
    (region === 'eu' || isFederated ? [1, 2, 3] : [1, 2]).map((n) => `consul-${region}-${n}`),
  program: () => [consulBinary()],
  configure: (machine, surroundings) =>
    machine.write('consul.json', JSON.stringify(configuration(machine, surroundings))),
  async isHealthy({ api }, signal) {
    const { status, text } = await api.get('/v1/status/leader', signal);
    return status === 200 && text.includes(':');
  },
  async isWhole(server, servers) {
    const { Servers } = await server.api.json<{ Servers: { Node: string; Voter: boolean }[] }>(
      '/v1/operator/raft/configuration',
    );
    return servers.every(({ name }) => Servers.some(({ Node, Voter }) => Node === name && Voter));
  },
};
