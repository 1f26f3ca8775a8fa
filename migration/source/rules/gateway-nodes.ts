/**
 * Gateways register their own services at the source, each under a node named `grapevine-<gateway>`. The node's metadata
 * has the gateway's name under `grapevine-origin`, so that nobody copies the node back into the fleet.
 */
export const gatewayNodeMeta = 'grapevine-origin';

export const gatewayNodePrefix = 'grapevine-';

/** The check that stands for a gateway's `serfHealth` on its node at the source. */
export const gatewayHealthCheck = `${gatewayNodePrefix}health`;

/** The name of the gateway whose node this is, under its own name or the one that it has at the source. */
export function gatewayOfNode(
  node: string,
  gateways: readonly { readonly nodeName: string }[],
): string | undefined {
  const wanted = node.toLowerCase();
  return gateways.find(({ nodeName }) =>
    [nodeName, `${gatewayNodePrefix}${nodeName}`].some((name) => name.toLowerCase() === wanted),
  )?.nodeName;
}
