import { unrestricted, type Caller } from '../../../../compat/acl/access-control.ts';
import { serveLocally, type RoutedRequest } from '../../../../compat/routes/serve-locally.ts';
import { Router } from '../../../../compat/http/router.ts';
import type { RouteContext } from '../../../../compat/routes/context.ts';
import type { Route } from '../../../../compat/routes/route.ts';
import {
  jsonType,
  type Answer,
  type AnswerSteps,
  type ApiRequest,
  type Method,
  type RouteResult,
} from '../../../../compat/wire/http.ts';
import { Query } from '../../../../compat/wire/query.ts';
import { abandon, take } from '../../../../compat/wire/take-answer.ts';
import { scheduler } from '../../../../src/runtime/scheduler.ts';
import { concatChunks } from '../../../../compat/proxy/bodies.ts';
import type { Requester, WireAnswer, WireRequest } from '../../../consul/http/connection.ts';
import type { GatewayPort } from '../../../ports/gateway-port.ts';
import { unpackedBytesMax } from '../limits.ts';
import type { SideAnswer } from './normalize.ts';
import { defaultReadOptions } from '../../../../compat/wire/read-options.ts';

/** How this gateway would respond, asked inside the process: its own routes over its own state. */
export interface GatewayReader {
  /**
   * Serves a GET out of one consistent state. `path`: percent-encoded, with its query. Undefined: no endpoint that
   * reads, or the gateway does not respond yet. The response shows what `caller` may see.
   */
  read(path: string, caller: Caller): Promise<SideAnswer | 'too-large' | undefined>;
  /** The gateway as a connection, which readers of Consul's whole API take. It shows everything. */
  readonly connection: Requester;
  /** A request as the router would hand it to its route. Undefined: it names no endpoint, or the gateway does not respond yet. */
  readonly asked: (request: InProcessRequest) => RoutedRequest | undefined;
}

type InProcessRequest = Pick<ApiRequest, 'method' | 'body' | 'caller' | 'token'> & { readonly url: string };

export interface GatewayReaderOptions {
  readonly gateway: GatewayPort;
  readonly routes: readonly Route[];
  /** Undefined: the gateway does not respond yet. */
  readonly context: () => RouteContext | undefined;
}

export function openGatewayReader({ gateway, routes, context }: GatewayReaderOptions): GatewayReader {
  const router = new Router(routes);

  const handle = (method: Method, url: string, body: Uint8Array, caller: Caller): RouteResult | undefined => {
    const asked = askedInProcess(router, context(), { method, url, body, caller, token: '' });
    return asked && serveLocally(asked);
  };

  /** Makes little more of a body than `bytesMax`. */
  const request = async (
    { method, path, body, bytesMax }: Pick<WireRequest, 'method' | 'path' | 'body' | 'bytesMax'>,
    caller: Caller,
  ): Promise<SideAnswer | undefined> => {
    const result = handle(method, path, Buffer.from(body ?? ''), caller);
    if (result?.kind === 'read') {
      const begun = result.evaluate(gateway.view, new Set());
      const answer = 'body' in begun ? begun : await made(begun, bytesMax);
      return sideAnswer(answer, Math.max(1, Number(answer.index)));
    }
    // A transaction is a command, also where it only reads.
    if (result?.kind === 'write') {
      const begun = result.evaluate?.() ?? result.reply(await gateway.propose(result.command));
      return sideAnswer('body' in begun ? begun : await made(begun, bytesMax), 0);
    }
    return result?.kind === 'reply' ? sideAnswer(result, 0) : undefined;
  };

  return {
    asked: (given) => askedInProcess(router, context(), given),
    read: async (path, caller) => {
      const answer = await request({ method: 'GET', path, bytesMax: unpackedBytesMax }, caller);
      return answer !== undefined && answer.body.length > unpackedBytesMax ? 'too-large' : answer;
    },
    connection: {
      address: 'this gateway',
      request: async (asked): Promise<WireAnswer> => {
        const answer = await request(asked, unrestricted);
        if (answer === undefined) throw new Error(`${asked.path}: this gateway does not serve it`);
        const body = Buffer.isBuffer(answer.body) ? answer.body : Buffer.from(answer.body);
        if (body.length > asked.bytesMax) return { kind: 'too-large' };
        const headers: Readonly<Record<string, string>> = {
          'x-consul-index': String(answer.index),
          'x-consul-knownleader': 'true',
        };
        return { kind: 'answer', status: answer.status, header: (name) => headers[name.toLowerCase()], body };
      },
    },
  };
}

function askedInProcess(
  router: Router,
  context: RouteContext | undefined,
  { url, ...given }: InProcessRequest,
): RoutedRequest | undefined {
  const cut = url.indexOf('?');
  const path = decodeURIComponent(cut < 0 ? url : url.slice(0, cut));
  const match = router.match(path);
  const query = Query.parse(cut < 0 ? '' : url.slice(cut + 1));
  if (context === undefined || match?.route.methods[given.method] === undefined || query === undefined)
    return undefined;
  const request = {
    ...given,
    path,
    rest: match.rest,
    query,
    header: () => undefined,
    remoteAddress: '127.0.0.1',
  };
  return { request, route: match.route, context, options: defaultReadOptions };
}

function sideAnswer(
  { status, body, contentType }: Pick<SideAnswer, 'status' | 'body' | 'contentType'>,
  index: number,
): SideAnswer {
  return { status, index, body, contentType };
}

/** It stops once the body has more than `bytesMax`. Only its length then says anything. */
async function made(steps: AnswerSteps, bytesMax: number): Promise<Answer> {
  const { pieces, head } = await scheduler.run('comparing a shadow read', take(steps, bytesMax));
  abandon(steps);
  const body = await concatChunks(pieces.map(({ text }) => text));
  return { status: 200, contentType: jsonType, index: 0, ...head, body };
}
