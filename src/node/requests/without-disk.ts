import type { Input } from '../machine-port.ts';
import { sessionsOf } from '../sessions/lock-intents.ts';
import type { Calls } from './calls.ts';
import type { CallService, RpcMessage } from './rpc-messages.ts';

// The steps of requests that need not wait for this gateway's disk.

/** Whether a message is a request to a group that depends on nothing in the sender's transaction. A lock may depend on its intent. */
export function mayLeaveEarly(message: RpcMessage): boolean {
  if (message.kind === 'confirm') return message.groupId !== undefined;
  return (
    message.kind === 'forward' && message.route !== undefined && sessionsOf(message.command).length === 0
  );
}

/** A renewal needs its session, and the permissions of its token. */
const ofRenewal: ReadonlySet<CallService | undefined> = new Set(['session', 'revocations']);

/** Whether an input is a step in the renewal of a session. No such step writes anything. */
export function isPartOfRenewal(input: Input, calls: Calls): boolean {
  if (input.kind === 'call' || input.kind === 'call-answer') return ofRenewal.has(input.service);
  if (input.kind === 'confirm') return input.scope.kind === 'ballot';
  return (
    input.kind === 'received' &&
    input.messages.every(({ body }) =>
      body.kind === 'call'
        ? ofRenewal.has(body.service)
        : body.kind === 'call-reply' && ofRenewal.has(calls.serviceOf(body.id)),
    )
  );
}
