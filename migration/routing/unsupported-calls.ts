import { clientHost, hostName } from '../../compat/incident/client-host.ts';
import { isOwnMachine } from '../../compat/wire/own-machine.ts';
import { isUnserved } from '../../compat/routes/route.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { nodeHeader } from '../../compat/wire/http.ts';
import { flat } from '../../src/kernel/flat-text.ts';
import type { Routed } from './routed-request.ts';

// Clients choose the paths and the names of hosts, so both are bounded.
const unknownPathsMax = 64;
const hostsMax = 8;

/** Counts the calls of endpoints that only Consul serves, whether Consul or this gateway has responded to them. */
export class UnsupportedCalls {
  readonly #endpoints = new Map<string, { count: number; hosts: readonly string[] }>();
  #unknownPaths = 0;

  /** `ownName`: the host of clients that connect on loopback. */
  note(asked: RoutedRequest, routed: Routed, ownName: string): void {
    if (!isUnserved(asked.route)) return;
    const count = (): void => this.#count(asked, ownName);
    if (asked.route.path !== '') return count();
    // The gateways respond to an unknown path with 404. If Consul does too, nothing changes for that client.
    if (routed?.kind === 'proxied') void routed.reply.then(({ status }) => status === 404 || count(), count);
  }

  /** By endpoint, as in `GET /v1/config/`. */
  get counts(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.#endpoints].map(([name, { count }]) => [name, count]));
  }

  /** The last few hosts that have called each endpoint. */
  get hosts(): Record<string, string[]> {
    return Object.fromEntries([...this.#endpoints].map(([name, { hosts }]) => [name, [...hosts]]));
  }

  #count({ request, route }: RoutedRequest, ownName: string): void {
    const name = `${request.method} ${route.path === '' ? shortened(request.path) : route.path}`;
    const stored = this.#endpoints.get(name);
    if (stored === undefined && route.path === '') {
      if (this.#unknownPaths >= unknownPathsMax) return;
      this.#unknownPaths += 1;
    }
    const from = clientHost(
      request.header(nodeHeader),
      request.header('x-forwarded-for'),
      request.remoteAddress,
    );
    const host = isOwnMachine(from) ? ownName : flat(hostName(from).slice(0, 256));
    const others = stored?.hosts.filter((each) => each !== host) ?? [];
    this.#endpoints.set(name, { count: (stored?.count ?? 0) + 1, hosts: [...others, host].slice(-hostsMax) });
  }
}

/** The first three parts of a path: what follows may be anything. */
function shortened(path: string): string {
  return flat(path.split('/', 4).join('/').slice(0, 100));
}
