import { anonymousSecret, findAcl } from '../../src/state/acl/values.ts';
import { followOfAcls, sharesOf, type Follow } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';
import { unrestricted, type Caller } from '../acl/access-control.ts';
import { FleetAccess } from '../acl/fleet-access.ts';
import { withQuery, type ApiRequest } from '../wire/http.ts';

export interface HomePermissionsOptions {
  readonly view: ReadView;
  /** `HomeFacts.acls` of this datacenter. */
  readonly acls: () => string;
  readonly fleetMs: () => number;
}

/** What a token may do in another datacenter, worked out at this gateway: by that datacenter's name and default policy. */
export class HomePermissions {
  readonly #options: HomePermissionsOptions;
  readonly #byHome = new Map<string, FleetAccess>();

  constructor(options: HomePermissionsOptions) {
    this.#options = options;
  }

  /** Call it with the topics of every commit. */
  touch(topics: ReadonlySet<string>): void {
    for (const access of this.#byHome.values()) access.touch(topics);
  }

  /** The token that other datacenters get. As in Consul, a local one counts as anonymous where ACLs are replicated. */
  tokenAbroad(secret: string): string {
    const { view } = this.#options;
    if (secret === '' || (followOfAcls(view) === undefined && !sharesOf(view).acl)) return secret;
    return findAcl(view, 'token', secret)?.value.local === true ? anonymousSecret : secret;
  }

  /** The request with that token. */
  requestAbroad(request: ApiRequest): ApiRequest {
    const token = this.tokenAbroad(request.token);
    return token === request.token ? request : { ...withQuery(request, 'token', undefined), token };
  }

  /** Undefined: only the home can tell, because it has other ACLs or this gateway does not know the token. */
  callerAt({ home, facts }: Follow, secret: string): Caller | undefined {
    if (facts?.acls === 'off') return unrestricted;
    const { view, acls, fleetMs } = this.#options;
    if (facts === null || facts.acls === 'consul' || facts.acls !== acls()) return undefined;
    const { defaultPolicy, keyListPolicy } = facts;
    const name = `${home} ${defaultPolicy} ${keyListPolicy}`;
    let access = this.#byHome.get(name);
    if (access === undefined) {
      access = new FleetAccess({
        view,
        fleetMs,
        datacenter: home,
        defaultPolicy,
        keyListPolicy,
        nodeName: '',
        tokens: { get: () => '' },
        catchUp: { isAlone: false, round: () => Promise.resolve('ask the home') },
      });
      access.becameComplete();
      this.#byHome.set(name, access);
    }
    const resolution = access.resolve(this.tokenAbroad(secret));
    return resolution instanceof Promise || resolution.kind !== 'caller' ? undefined : resolution.caller;
  }
}
