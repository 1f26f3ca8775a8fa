import { changedByRequest } from '../../compat/acl/revocations.ts';
import { forwardedToken } from '../../compat/proxy/upstream-request.ts';
import { writesGlobal } from '../../compat/routes/acl/at-home.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { failure, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { followOfAcls } from '../../src/state/sharing/settings.ts';
import { SourceTokens } from './source-tokens.ts';
import type { OtherDatacenters } from '../fleet/other-datacenters.ts';
import { heardDatacenters } from '../ports/heard-datacenters.ts';
import type { PartContext } from '../ports/parts.ts';

// After the primary's import of the ACLs, a secondary datacenter still uses Consul's until its own import.
//
// Promise: a revocation that the primary's gateways acknowledge meanwhile is at Consul too, which replicates it to the secondary.
//
// Mechanism: the gateway makes the write, and then repeats it at Consul with the client's token. If Consul refuses it, the
// revocation stays in force in the primary, and the client gets an error. New global tokens are created at Consul too if it takes
// them, so that a new management token can delete the old one.

const refreshMsMax = 2000;

/** What Consul takes of a token that a gateway has created. */
const tokenFields = new Set(
  'AccessorID SecretID Description Policies Roles ServiceIdentities NodeIdentities TemplatedPolicies ExpirationTime'.split(
    ' ',
  ),
);

type Write = Pick<ApiRequest, 'method' | 'path'> & { readonly body: Uint8Array | string };

export class AclsForSecondaries {
  readonly #context: PartContext;
  readonly #others: OtherDatacenters;

  constructor(context: PartContext, others: OtherDatacenters) {
    this.#context = context;
    this.#others = others;
  }

  /** `serve` makes the write at the gateways. Undefined: the request does not concern a secondary that still uses Consul. */
  write({ request, context }: RoutedRequest, serve: () => Promise<Reply>): Promise<Reply> | undefined {
    if (request.method === 'GET' || this.#waiting().length === 0) return undefined;
    if (followOfAcls(context.view) !== undefined || this.#others.own().acls.state !== 'imported')
      return undefined;
    if (request.path === '/v1/acl/token' || /^\/v1\/acl\/token\/.*\/clone$/.test(request.path))
      return serve().then((reply) => this.#create(request, reply));
    // Global tokens end with their auth method.
    const endsLogins = request.method === 'DELETE' && request.path.startsWith('/v1/acl/auth-method/');
    if (!endsLogins && writesGlobal(request, context.view) === false) return undefined;
    return changedByRequest(request) && serve().then((reply) => this.#repeat(request, reply));
  }

  /** The datacenters that have not imported their ACLs. */
  #waiting(): readonly string[] {
    return heardDatacenters(this.#context.gateway.view).flatMap(({ name, acls, isDone, isGone }) =>
      acls.state === 'imported' || isDone === true || isGone ? [] : name,
    );
  }

  async #create({ token }: ApiRequest, reply: Reply): Promise<Reply> {
    if (reply.status !== 200) return reply;
    const made = JSON.parse(Buffer.from(reply.body).toString()) as { readonly Local?: boolean };
    // Only the response tells, since the original of a clone may have arrived at this gateway after the request.
    if (made.Local === true) return reply;
    const fields = Object.entries(made).filter(([name]) => tokenFields.has(name));
    const body = JSON.stringify(Object.fromEntries(fields));
    await this.#problemOf({ method: 'PUT', path: '/v1/acl/token', body }, token);
    return reply;
  }

  async #repeat(request: ApiRequest, reply: Reply): Promise<Reply> {
    // A client that repeats a deletion after an error finds nothing at the gateways.
    if (reply.status !== 200 && !(reply.status === 404 && request.method === 'DELETE')) return reply;
    const problem = await this.#problemOf(request, request.token);
    if (problem === undefined || !(await this.#mayBeAtConsul(request))) return reply;
    // Consul may be off, because the last secondary has finished a moment ago.
    const refreshed = Promise.all(this.#waiting().map((name) => this.#others.refresh(name)));
    await inTime(this.#context.gateway.clock, refreshMsMax, refreshed);
    const names = this.#waiting().join(', ');
    if (names === '') return reply;
    return failure(
      500,
      `The change is in force in ${this.#context.gateway.datacenter}, but not in ${names}, where Consul's ACLs still count: ${problem}. ` +
        `Repeat it with a token that Consul knows, or run "grapevine migrate finish" in ${names}`,
    );
  }

  /** Why Consul has not made a write. */
  async #problemOf({ method, path, body }: Write, token: string): Promise<string | undefined> {
    const question = { method, path: encodeURI(path), body, token: forwardedToken(token) };
    const answer = await this.#context.consul?.forClient.ask(question);
    if (answer === undefined) return 'this gateway has no migration.source';
    if (answer.kind !== 'answer') return `Consul does not respond (${answer.why})`;
    return answer.status === 200
      ? undefined
      : `Consul responds ${answer.status} ${answer.body.toString().slice(0, 200)}`;
  }

  /** What was created after the import may have never reached Consul. */
  async #mayBeAtConsul({ path, rest, token }: ApiRequest): Promise<boolean> {
    const { consul } = this.#context;
    if (consul === undefined || path === '/v1/acl/update') return true;
    const tokens = new SourceTokens(consul.forClient);
    const secret = path === '/v1/acl/logout' ? token : path.startsWith('/v1/acl/destroy/') ? rest : undefined;
    const found = secret === undefined ? tokens.entry(encodeURI(path)) : tokens.token(secret);
    return found.then(
      (entry) => entry !== null,
      () => true,
    );
  }
}
