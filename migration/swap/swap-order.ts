// What `assess` and `plan` say about a swap beforehand.

export const swapOrderText =
  "A lock whose holder uses a Consul client agent is released by the swap of that host, because the session ends with Consul's " +
  'agent. Swap the hosts of the standbys first, make one switchover, and then swap the rest.';

export function nodeNameText(name: string): string {
  return (
    `hosts that still ask Consul get NXDOMAIN for ${name}.node.consul after the swap. They find the host as ` +
    `grapevine-${name}.node.consul, and its services under their usual names. Gateways and swapped hosts resolve ${name}.node.consul`
  );
}
