// What commands say about hosts before a swap or a step.

export const swapOrderText =
  'Swap with -keep-node, which keeps the locks whose holders use a Consul client agent. Without it a swap releases them, because their ' +
  "sessions end with Consul's agent: then swap the standbys first, and make a switchover.";

export function nodeNameText(name: string): string {
  return (
    `hosts that still ask Consul get NXDOMAIN for ${name}.node.consul after a swap without -keep-node. They find the host as ` +
    `grapevine-${name}.node.consul, and its services under their usual names. Gateways and swapped hosts resolve ${name}.node.consul`
  );
}

export const otherNameText =
  'Wherever Consul serves the catalog, programs see that other name too. One that finds its peers by node name misses this host, ' +
  'so a new RabbitMQ broker starts a cluster of its own. Templates with node names change, and a token that may read only some ' +
  "nodes no longer sees this host's instances until it has node:read on the other name";

/**
 * Ending Consul's agent sooner would avoid this. But its sessions would then outlive the swap by some seconds, in which a standby can
 * take a lock only to lose it.
 */
export const missingNodeText =
  "Consul's agent serves for three seconds after it has left, and then says that its own node does not exist. A consul-template " +
  'that reads this node exits: stop it during the swap, or let its service manager restart it';

export const reconnectText =
  'open connections to the agent break once. A Go program that holds a lock with MonitorRetries = 0 then gives it up, and takes it again';

export const outsideWatchersText =
  'a step between shadow and local-reads changes the indexes of the catalog and of stale reads. A cutover changes those of all other ' +
  'reads of keys, and so does a rollback. Each "consul watch" then runs its handler, ' +
  'on all hosts at once, and so does any program that acts on a new index: pause those that restart an application. The watches in ' +
  "a light agent's files run only if their data differs";

export const plainSwapText =
  'Without -keep-node a swap renames the host at Consul, and ends its sessions. For that swap, put "SWAP_FLAGS=" into ' +
  '/etc/default/grapevine-agent, or give the playbook "-e swap_flags=".';
