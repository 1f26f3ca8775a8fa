// How the nodes of gateways and light agents appear at Consul. Commands without a gateway use these names too.

/** The metadata of such a node has the name under this key, so that nobody copies the node back into the fleet. */
export const gatewayNodeMeta = 'grapevine-origin';

export const gatewayNodePrefix = 'grapevine-';

/** Names of nodes, in lower case. */
export type NodeNames = Pick<ReadonlySet<string>, 'has'>;
