import { hash } from 'node:crypto';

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

const canaryId = 'grapevine-canary';

/**
 * In a host's data directory: the central defaults of a service that does not exist, which Consul's agent deletes when it starts. The
 * supervisor writes the file again once it has dealt with a run of the old image. The name is that of 1.8, which later versions accept.
 */
export const hostCanary = {
  file: `services/configs/${hash('md5', canaryId)}`,
  text: JSON.stringify({ ServiceID: canaryId }),
};
