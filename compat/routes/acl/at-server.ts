import { errorText } from '../../../src/kernel/error-text.ts';
import { failure, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { wholeAnswer } from '../../wire/take-answer.ts';
import { freshReply } from './common.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter } from '../datacenter.ts';
import type { Handler, Route } from '../route.ts';

/** A route that shows or stores secrets. Only servers can, so another gateway hands its requests to one. */
export function atServer(route: Route): Route {
  const methods = Object.entries(route.methods).map(([name, handler]) => [name, withKeys(handler)] as const);
  return { ...route, methods: Object.fromEntries(methods) };
}

function withKeys(handler: Handler): Handler {
  return (request, context) => {
    const { acl } = context;
    if (acl === undefined || isOtherDatacenter(request, context)) return handler(request, context);
    if (acl.needsServer) return { kind: 'deferred', reply: forwarded(request, acl) };
    const { fetchingKeys } = acl;
    if (fetchingKeys === undefined) return handler(request, context);
    return { kind: 'deferred', reply: fetchingKeys.then(() => replyOf(handler(request, context), context)) };
  };
}

async function forwarded(request: ApiRequest, acl: AclPort): Promise<Reply> {
  let reply: Reply;
  try {
    reply = await acl.askServer(request);
  } catch (error) {
    return failure(500, `No cluster leader: ${errorText(error)}`);
  }
  // A change counts at once at the gateway that took it. A login does not wait for other regions: a new token is looked for anyway.
  if (request.method === 'GET' || reply.status !== 200 || request.path === '/v1/acl/login') return reply;
  await acl.catchUp();
  return acl.acknowledged(request, reply);
}

function replyOf(result: RouteResult, { view }: RouteContext): Reply | Promise<Reply> {
  switch (result.kind) {
    case 'reply':
      return result;
    case 'deferred':
      return result.reply;
    case 'read':
      return freshReply(wholeAnswer(result.evaluate(view, new Set())));
    default:
      throw new Error(`no endpoint of access control answers with a ${result.kind}`);
  }
}
