import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { canonicalSessionId, sessionIdProblem } from '../../../src/state/sessions/id.ts';
import { failure, type Reply } from '../../wire/http.ts';
import { isOtherDatacenter } from '../datacenter.ts';
import type { Handler } from '../route.ts';

/** Why something cannot be done or known now, as a text for the client. It may try again. */
export interface Unavailable {
  readonly problem: string;
}

/** Renews sessions. The TTL of a session runs on the gateway that created it. */
export interface SessionRenewals {
  /** Restarts the TTL of a session. False when it has no TTL or has just expired. */
  renew(id: string): boolean | Promise<boolean | Unavailable>;
}

/** Finds sessions that have not arrived here. */
export interface SessionSearch {
  /** Undefined if what this replica says of the session can be trusted. Else resolves once it can, or with the problem. */
  find(id: string): Promise<Unavailable | undefined> | undefined;
  /** For the write that has waited for a search. */
  propose(command: Command): Promise<CommandOutcome>;
}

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
