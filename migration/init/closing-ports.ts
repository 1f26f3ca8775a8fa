const purposes = [
  ['ServerPort', 'RPC'],
  ['SerfPortLAN', 'gossip'],
  ['SerfPortWAN', 'gossip between datacenters'],
  ['GRPCPort', 'gRPC'],
  ['GRPCTLSPort', 'gRPC with TLS'],
] as const;

/** Names the ports of Consul on which nothing listens after a migration in place. `fields`: a server's `DebugConfig`. */
export function closingPortsText(fields: (name: string) => unknown): string {
  const ports = purposes.flatMap(([field, purpose]) =>
    Number(fields(field)) > 0 ? `${Number(fields(field))} (${purpose})` : [],
  );
  return (
    `these ports close when Consul stops, on a host at its swap and on a server at the end: ${ports.join(', ')}. ` +
    'If a load balancer or a monitor probes one of them, let it ask /v1/status/leader over HTTP or HTTPS instead'
  );
}
