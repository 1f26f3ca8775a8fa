// The image that `migrate init` describes has Grapevine and the site's own Consul. Its Dockerfile sets two variables, and with them
// `agent` supervises a swap (daemon/container).

/** The path of Consul's program. The file may be left out of the image once the migration is finished. */
export const consulVariable = 'GRAPEVINE_CONSUL';
/** The path at which a server's container has the gateway's file. */
export const serverFileVariable = 'GRAPEVINE_SERVER_FILE';

/** The gateway's data, inside Consul's data directory: a StatefulSet cannot get a second volume. */
export const gatewayDirectory = 'grapevine';

/** Whether this process runs in such an image. */
export function isSupervised(): boolean {
  return Boolean(process.env[consulVariable]);
}

/** In Consul's data directory, from a container's orderly stop until its next start has looked whether the old image ran. */
export const stoppedFile = 'grapevine-stopped';
