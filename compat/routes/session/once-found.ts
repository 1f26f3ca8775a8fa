import { canonicalSessionId, sessionIdProblem } from '../../../src/state/sessions/id.ts';
import { failure, type Reply } from '../../wire/http.ts';
import { isOtherDatacenter } from '../datacenter.ts';
import type { Handler } from '../route.ts';

/**
 * Runs the handler of a write to the session in the path once it is known whether that session exists. The handler checks
 * permissions, which depend on the session.
 */
export function onceFound(handler: Handler): Handler {
  return (request, context) => {
    const search = context.sessionSearch;
    const isLocalId = sessionIdProblem(request.rest) === undefined && !isOtherDatacenter(request, context);
    const found = isLocalId ? search?.find(canonicalSessionId(request.rest)) : undefined;
    if (search === undefined || found === undefined) return handler(request, context);
    const reply = async (): Promise<Reply> => {
      const unavailable = await found;
      if (unavailable !== undefined) return failure(500, unavailable.problem);
      const result = handler(request, context);
      if (result.kind === 'write') return result.reply(await search.propose(result.command));
      if (result.kind === 'deferred') return result.reply;
      if (result.kind === 'reply') return result;
      throw new Error(`no write to a session answers with a ${result.kind}`);
    };
    return { kind: 'deferred', reply: reply() };
  };
}
