import type { SourceAcl } from '../../src/state/migration/phases.ts';
import { readSourceAcl } from '../acl/read-acl.ts';
import { readDatacenter } from '../consul/cluster/source-traits.ts';
import { ConnectionError, type Requester } from '../consul/http/connection.ts';
import type { SourceAsker } from '../consul/proxy/source-proxy.ts';
import { bodyText, ConsulRequests } from '../consul/read/consul-requests.ts';
import { defaultBounds } from '../consul/read/http-consul-reader.ts';
import { addressHint } from '../../compat/text/hints.ts';
import { lackingPermissions, type Permission } from './permissions.ts';
import { openConsul, type Consul } from '../consul/consul.ts';
import { systemClock } from '../../src/io/host/clock.ts';

/** A Consul that a command reads, with the user's token. */
export interface AssessedConsul {
  /** A connection that sends this token; '' for none. */
  readonly withToken: (token: string) => Requester;
  readonly token: string;
}

export interface Contact {
  readonly datacenter: string;
  readonly acl: SourceAcl;
  /** Undefined: Consul does not tell. */
  readonly lacking: readonly Permission[] | undefined;
}

/** The first requests, which show a wrong address or token. Rejects with a ConnectionError. */
export async function makeContact(consul: AssessedConsul): Promise<Contact> {
  const requester = consul.withToken(consul.token);
  const requests = new ConsulRequests(requester);
  const get = async (path: string) =>
    requests.expectWhole(await requests.get(path, defaultBounds.other), path);
  const leader = await get('/v1/status/leader');
  const said = bodyText(leader).trim();
  if (leader.status === 403 || leader.status >= 500) requests.expect200(leader, '/v1/status/leader');
  if (leader.status !== 200 || !/^".*"$/.test(said)) {
    const hint =
      addressHint(leader.status, said, requester.address) ??
      "this is not Consul's HTTP API, which is on port 8500 by default: check the port and the path";
    throw new ConnectionError('bad-address', `${requester.address}: ${hint}`);
  }
  if (said === '""') {
    throw new ConnectionError(
      'refused',
      `${requester.address}: Consul has no leader. Try again when it has elected one`,
    );
  }
  // Servers refuse a token that they do not know, and only filter this list for one that they do.
  const probe = '/v1/catalog/service/consul';
  requests.expect200(await get(probe), probe);
  const acl = await readSourceAcl(clientOf(consul));
  const lacking = acl === 'off' ? [] : await lackingPermissions(requester);
  if (consul.token === '' && lacking?.some(({ resource }) => resource === 'key') === true)
    throw new ConnectionError(
      'denied',
      `${requester.address}: Permission denied: the anonymous token may not read keys`,
    );
  return { datacenter: await readDatacenter(requester), acl, lacking };
}

/** Lets the parts of a migration send their requests over a command's connections, which have their own limits and retries. */
export function clientOf(consul: AssessedConsul): Consul {
  const time = { clock: systemClock, random: Math.random };
  return openConsul(time, linkOf(consul), { token: consul.token, requestsPerSecondMax: 1 }).forClient;
}

function linkOf({ withToken, token: ownToken }: AssessedConsul): SourceAsker {
  return {
    address: withToken(ownToken).address,
    ask: async ({ method, path, token, body, bytesMax = defaultBounds.other }) => {
      if (method !== 'GET' && method !== 'PUT' && method !== 'POST')
        return { kind: 'unsent', why: `${method} is no read` };
      try {
        const text = body === undefined ? {} : { body: Buffer.from(body).toString() };
        const answer = await withToken(token).request({ method, path, bytesMax, ...text });
        return answer.kind === 'answer' ? answer : { kind: 'unknown', why: 'the response is too large' };
      } catch (error) {
        if (!(error instanceof ConnectionError)) throw error;
        return { kind: 'unknown', why: error.message };
      }
    },
  };
}
