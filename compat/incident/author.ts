import type { Author } from '../../src/crdt/log-entry.ts';
import { flat } from '../../src/kernel/flat-text.ts';
import type { AuthoredCommand } from '../../src/state/command.ts';
import { authorCharsMax } from '../../src/wire/record.ts';
import { isUnrestricted, type Caller } from '../acl/access-control.ts';
import { clientHost, hostName, isNodeName } from './client-host.ts';
import { nodeHeader, type ApiRequest, type Write } from '../wire/http.ts';
import type { ShownAuthor } from './bodies.ts';
import { shownKey } from '../text/format.ts';

const otherDatacenter = 'another datacenter';

/** A registration can end a session, and with it a lock. That does not make its client the author of the key. */
const authored = new Set<AuthoredCommand['kind']>([
  'kv-put',
  'kv-delete',
  'kv-delete-tree',
  'txn',
  'session-destroy',
]);

/** Adds the client of a request to its command. */
export function withAuthor(write: Write, request: ApiRequest): Write {
  if (!authored.has(write.command.kind)) return write;
  const { caller, remoteAddress } = request;
  const isOtherDatacenter = request.isInProcess === true;
  const named = clientHost(request.header(nodeHeader), request.header('x-forwarded-for'), remoteAddress);
  const author: Author = {
    token: (caller.accessorId || (isUnrestricted(caller) ? '' : 'anonymous')).slice(0, authorCharsMax),
    host: isOtherDatacenter ? otherDatacenter : flat(hostName(named).slice(0, authorCharsMax)),
    address: isOtherDatacenter ? otherDatacenter : hostName(remoteAddress),
    ...(caller.accessorId &&
      caller.description && {
        description: flat(caller.description.slice(0, authorCharsMax)),
      }),
  };
  const command: AuthoredCommand = { ...write.command, author };
  return { ...write, command };
}

/** A client can claim any host, so the address of its connection stands beside that: `web-1 via 10.0.0.7`. */
export function shownAuthor(
  { token, description, host, address }: Author,
  { permissions }: Caller,
): ShownAuthor {
  const name = isNodeName(host) && !permissions.allows('node', host, 'read') ? '<hidden>' : shownKey(host);
  return {
    Token: token,
    ...(description && permissions.allowsPlain('acl', 'read') && { Description: description }),
    Host: host === address ? address : `${name} via ${address}`,
  };
}
