import type { Input } from '../machine-port.ts';
import type { Calls } from './calls.ts';

/** Whether an input is a step in the renewal of a session. No such step writes anything. */
export function isPartOfRenewal(input: Input, calls: Calls): boolean {
  if (input.kind === 'call' || input.kind === 'call-answer') return input.service === 'session';
  if (input.kind === 'confirm') return input.scope.kind === 'ballot';
  return (
    input.kind === 'received' &&
    input.messages.every(({ body }) =>
      body.kind === 'call'
        ? body.service === 'session'
        : body.kind === 'call-reply' && calls.serviceOf(body.id) === 'session',
    )
  );
}
