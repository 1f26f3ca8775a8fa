import { changedByRequest } from '../../compat/acl/revocations.ts';
import { renewed } from '../../compat/acl/permissions.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { failure, type Reply } from '../../compat/wire/http.ts';
import type { OtherDatacenters } from '../fleet/other-datacenters.ts';
import type { PartContext } from '../ports/parts.ts';
import type { Routed } from '../routing/routed-request.ts';
import type { Sides } from '../routing/sides.ts';
import { AclPause } from './acl-pause.ts';
import { AclsForSecondaries } from './acls-for-secondaries.ts';
import { GlobalAclWrites } from './global-acl-writes.ts';
import { tellAclChange } from './tell-acl-change.ts';

const aclsInDoubt =
  'No cluster leader: this gateway does not know whether the ACLs were imported, because it cannot reach the owner of the root zone';

/** Serves `/v1/acl/*` during a migration, so that the import of the ACLs loses no acknowledged write. */
export class AclRequests {
  readonly pause: AclPause;
  readonly #context: PartContext;
  readonly #globalWrites: GlobalAclWrites;
  readonly #forSecondaries: AclsForSecondaries;

  constructor(context: PartContext, others: OtherDatacenters) {
    this.#context = context;
    this.#globalWrites = new GlobalAclWrites(context, others);
    this.#forSecondaries = new AclsForSecondaries(context, others);
    this.pause = new AclPause(context.gateway, this.#globalWrites);
  }

  /** Consul serves ACL requests until the gateways have imported the ACLs, even if it owns no key any more. */
  route(asked: RoutedRequest, sides: Sides): Routed {
    if (asked.context.acl?.isOn === true) {
      const reply = this.#forSecondaries.write(asked, () => sides.respond(asked, serveLocally(asked)));
      return reply && { kind: 'deferred', reply };
    }
    const acl = this.#context.phases.source?.acl;
    if (acl !== 'allow' && acl !== 'deny') return sides.consul.passUnruled(asked);
    if (asked.request.method === 'GET') return sides.consul.pass(asked);
    return this.#globalWrites.isFederated
      ? this.#unlessLost(asked, sides, () => this.#write(asked, sides))
      : this.#write(asked, sides);
  }

  /** Routes a write with `?dc=` for a datacenter that only Consul reaches. */
  writeToOtherDatacenter(asked: RoutedRequest, sides: Sides): Routed {
    return this.#unlessLost(asked, sides, () => sides.consul.pass(asked));
  }

  /** Delays or refuses a write of global ACLs that the primary datacenter's import would lack. */
  #unlessLost(asked: RoutedRequest, sides: Sides, route: () => Routed): Routed {
    return {
      kind: 'deferred',
      reply: this.#globalWrites.forward(asked, () => sides.respond(asked, route())),
    };
  }

  #write(asked: RoutedRequest, sides: Sides): Routed {
    const paused = asked.context.acl?.isOn === true ? Promise.resolve(true) : this.pause.wait();
    if (paused !== undefined) return { kind: 'deferred', reply: afterPause(asked, sides, paused) };
    const passed = sides.consul.pass(asked);
    if (passed.kind !== 'proxied') return passed;
    const reply = this.pause.forwarded(passed.reply).then(async (response) => {
      const changed = response.status === 200 ? changedByRequest(asked.request) : undefined;
      if (changed !== undefined) await tellAclChange(this.#context.gateway, changed);
      return response;
    });
    // The request goes on when its client leaves. Consul might otherwise apply it after a pause has been confirmed.
    return { ...passed, reply, cancel: () => undefined };
  }
}

/** The token is resolved again, because the gateways' own ACLs may be in force by then. */
async function afterPause(asked: RoutedRequest, sides: Sides, paused: Promise<boolean>): Promise<Reply> {
  if (!(await paused)) return failure(500, aclsInDoubt);
  return sides.respond({ ...asked, request: await renewed(asked.request) });
}
