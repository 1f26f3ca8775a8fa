// The fields that Consul knows in registrations and transactions. Consul decodes a transaction into the types of its Go client,
// and a registration into those of its server, so the two have different fields. Only the server's types have names in snake case.
//
// `Ports`, `AI`, `LocalServicePorts` and `DestinationPort` are fields of versions after 1.21.

import { listOf, mapOf, struct, type Shape } from './body-shape.ts';

const indexes = 'CreateIndex ModifyIndex';
const locality = struct('Region Zone');
const addresses = mapOf(struct('Address Port'));
const meshGateway = struct('Mode');
const transparentProxy = struct('OutboundListenerPort DialedDirectly');
const accessLogs = struct('Enabled DisableListenerLogs Type Path JSONFormat TextFormat');

const serviceNames = 'Kind ID Tags Address Meta Port SocketPath EnableTagOverride AI';
const serviceParts = {
  TaggedAddresses: addresses,
  Weights: struct('Passing Warning'),
  Locality: locality,
  Ports: listOf(struct('Name Port Default')),
};

const upstreamNames = `DestinationType DestinationPartition DestinationNamespace DestinationPeer DestinationName Datacenter
  DestinationPort LocalBindAddress LocalBindPort LocalBindSocketPath LocalBindSocketMode Config CentrallyConfigured`;
const exposePathNames = 'ListenerPort Path LocalPathPort Protocol ParsedFromCheck';
const proxyNames = `DestinationServiceName DestinationServiceID LocalServiceAddress LocalServicePort LocalServiceSocketPath
  LocalServicePorts Mode Config`;
const proxyParts = {
  EnvoyExtensions: listOf(struct('Name Required Arguments ConsulVersion EnvoyVersion')),
  MeshGateway: meshGateway,
  TransparentProxy: transparentProxy,
  AccessLogs: accessLogs,
};

const checkNames = `Name Status Notes ScriptArgs HTTP Header Method Body TCP TCPUseTLS UDP GRPC GRPCUseTLS H2PING H2PingUseTLS
  TLSServerName TLSSkipVerify DockerContainerID Shell AliasNode AliasService Interval Timeout TTL SuccessBeforePassing
  FailuresBeforeWarning FailuresBeforeCritical DeregisterCriticalServiceAfter`;

/** Consul ignores unknown fields in `Definition`. */
const healthCheckNames = `Node CheckID Name Status Notes Output ServiceID ServiceName ServiceTags Type ExposedPort PeerName
  Definition ${indexes}`;

// The types of the server.

const proxy = struct(
  `${proxyNames} destination_service_name destination_service_id local_service_address local_service_port
  local_service_socket_path`,
  {
    ...proxyParts,
    mesh_gateway: meshGateway,
    transparent_proxy: transparentProxy,
    access_logs: accessLogs,
    Upstreams: listOf(
      struct(
        `${upstreamNames} destination_type destination_partition destination_namespace destination_peer destination_name
        local_bind_address local_bind_port local_bind_socket_path local_bind_socket_mode`,
        { MeshGateway: meshGateway, mesh_gateway: meshGateway },
      ),
    ),
    Expose: struct('Checks', {
      Paths: listOf(struct(`${exposePathNames} listener_port local_path_port parsed_from_check`)),
    }),
  },
);

const agentCheckNames = `${checkNames} Args DisableRedirects OSService OutputMaxSize ServiceID service_id script_args
  deregister_critical_service_after docker_container_id tls_server_name tls_skip_verify tcp_use_tls grpc_use_tls h2ping_use_tls`;
const checkOfService = struct(`${agentCheckNames} CheckID ProxyHTTP ProxyGRPC`);

export const agentCheck = struct(`${agentCheckNames} ID Token disable_redirects`);

function serviceDefinition(connect: Shape): Shape {
  return struct(`${serviceNames} Name Token enable_tag_override`, {
    ...serviceParts,
    tagged_addresses: addresses,
    Check: checkOfService,
    Checks: listOf(checkOfService),
    Proxy: proxy,
    Connect: connect,
  });
}

/** Consul ignores unknown fields in `Connect` itself. It refuses a sidecar's sidecar, whatever its fields are. */
const sidecar = serviceDefinition({ ...struct(''), allowsOthers: true });
const connect = { ...struct('', { SidecarService: sidecar, sidecar_service: sidecar }), allowsOthers: true };

export const agentService = serviceDefinition(connect);

const healthCheck = struct(`${healthCheckNames} Interval Timeout`);

export const catalogRegistration = struct(
  `Datacenter ID Node Address TaggedAddresses NodeMeta SkipNodeUpdate PeerName Token ${indexes}`,
  {
    Locality: locality,
    Service: struct(`${serviceNames} Service PeerName ${indexes}`, {
      ...serviceParts,
      Proxy: proxy,
      Connect: connect,
    }),
    Check: healthCheck,
    Checks: listOf(healthCheck),
  },
);

export const catalogDeregistration = struct('Datacenter Node Address ServiceID CheckID PeerName Token');

// The types of the Go client.

const clientProxy = struct(proxyNames, {
  ...proxyParts,
  Upstreams: listOf(struct(upstreamNames, { MeshGateway: meshGateway })),
  Expose: struct('Checks', { Paths: listOf(struct(exposePathNames)) }),
});
const clientCheck = struct(`${checkNames} CheckID`);
const clientSidecar = struct(`${serviceNames} Name Namespace Partition`, {
  ...serviceParts,
  Check: clientCheck,
  Checks: listOf(clientCheck),
  Proxy: clientProxy,
  Connect: struct('Native SidecarService'),
});
const clientService = struct(
  `${serviceNames} Service ContentHash PeerName Namespace Partition Datacenter ${indexes}`,
  { ...serviceParts, Proxy: clientProxy, Connect: struct('Native', { SidecarService: clientSidecar }) },
);
const clientNode = struct(`ID Node Address Datacenter TaggedAddresses Meta Partition PeerName ${indexes}`, {
  Locality: locality,
});

export const transaction = listOf(
  struct('', {
    KV: struct('Verb Key Value Flags Index Session Namespace Partition'),
    Node: struct('Verb', { Node: clientNode }),
    Service: struct('Verb Node', { Service: clientService }),
    Check: struct('Verb', { Check: struct(`${healthCheckNames} Namespace Partition`) }),
  }),
);
