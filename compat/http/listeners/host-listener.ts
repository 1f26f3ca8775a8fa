import type { IncomingMessage } from 'node:http';
import { TLSSocket } from 'node:tls';
import type { RowView } from '../../../src/state/store.ts';
import type { AccessControl } from '../../acl/access-control.ts';
import type { HostListenerConfig } from '../../config/agent-config.ts';
import { parseProof, proofHeader } from '../../light/host-proof.ts';
import { isSecretOf } from '../../light/host-secret.ts';
import { settingsHeader } from '../../light/host-settings.ts';
import { agentsPath } from '../../light/protocol.ts';
import { isUnserved, type Route } from '../../routes/route.ts';
import { failure, type Reply } from '../../wire/http.ts';
import type { HttpRequest } from '../exchange.ts';
import { notFoundPage } from '../pages/pages.ts';
import { ownApiPrefix } from '../router.ts';

// Who may use the listener for hosts, and for what.
//
// Promise: it allows nothing that the RPC port of a Consul server with the same settings does not. Each request is also judged by
// its own token.

/** With these a host attaches and reports its checks, and learns whether a caller may give it a new token. */
const ofProtocol = ['ready', 'attach', 'heartbeat', 'leave', 'rights'].map((name) => agentsPath + name);

const ownOffered: ReadonlySet<string> = new Set([
  ...ofProtocol,
  `${agentsPath}names`,
  // A swap asks these two.
  `${ownApiPrefix}migration/host`,
  `${ownApiPrefix}locks`,
]);

/** At Consul these need the gossip key. */
const forMembers: ReadonlySet<string> = new Set([
  '/v1/agent/members',
  '/v1/agent/force-leave/',
  '/v1/event/fire/',
  '/v1/event/list',
]);

/** See `DispatcherOptions.notOffered`. An unknown path is refused too, because a migration would send it to the server's Consul. */
export function notOfferedToHosts(
  route: Route,
  req: HttpRequest,
  isAttached: (id: string) => boolean,
): Reply | undefined {
  const { path, family = 'own' } = route;
  if (path === '') return notFoundPage(req.url ?? '/');
  // The gateway refuses these itself, and counts them.
  if (family === 'own' && isUnserved(route)) return undefined;
  if (forMembers.has(path)) {
    const [, attachment = ''] = String(req.headers[settingsHeader]).split(';');
    return isAttached(attachment) ? undefined : failure(403, 'Only an attached host may use this endpoint');
  }
  const isOfServer =
    family === 'own' || path.startsWith(ownApiPrefix) || path === '/v1/internal/ui/metrics-proxy/';
  return isOfServer && !ownOffered.has(path)
    ? failure(403, 'The listener for hosts does not offer this endpoint: run the command on a server')
    : undefined;
}

export interface HostAdmissionOptions {
  readonly requires: () => HostListenerConfig['requires'];
  readonly access: Pick<AccessControl, 'resolve'>;
  readonly view: RowView;
}

/** See `HttpServerOptions.refusalOf`. As at Consul, a connection is judged once, and outlasts what it has proved. */
export function hostAdmission({
  requires,
  access,
  view,
}: HostAdmissionOptions): (req: IncomingMessage) => Promise<string | undefined> {
  const admitted = new WeakSet<TLSSocket>();
  return async ({ socket, headers, url = '' }) => {
    if (requires() === 'nothing') return undefined;
    if (!(socket instanceof TLSSocket)) return 'This listener requires TLS, because of verify_incoming';
    if (admitted.has(socket)) return undefined;
    // Node counts a resumed session of TLS 1.3 as authorized, even if it began without a certificate.
    if (!socket.authorized || socket.getPeerX509Certificate() === undefined) {
      if (requires() === 'certificate') return `This listener requires ${certificate}`;
      const { node, token, secret } = parseProof(String(headers[proofHeader] ?? ''));
      // A secret never expires, and Consul's certificate does. So the secret opens no data.
      if (ofProtocol.includes(url) && isSecretOf(view, node, secret)) return undefined;
      const resolution = await access.resolve(token);
      if (resolution.kind === 'unavailable')
        return `The agent token cannot be checked: ${resolution.message}`;
      if (resolution.kind === 'refused' || !resolution.caller.permissions.allows('node', node, 'write'))
        return `This listener requires an agent token with node:write on the host (acl.tokens.agent), or ${certificate}`;
    }
    admitted.add(socket);
    return undefined;
  };
}

const certificate = 'a valid certificate of its CA (tls.internal_rpc.cert_file and key_file)';
