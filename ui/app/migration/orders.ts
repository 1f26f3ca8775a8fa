import { ask, useAnswer, type Answer, type Live } from '../live.ts';
import { token } from '../token.ts';

const base = '/v1/grapevine/migration';
/** Steps wait for gateways; plans and verifications read all keys. */
const timeoutMs = 600_000;

/** Asks the gateway once about the migration. `path` is below that of the migration. */
export function useMigrationAnswer(path: string): Live<unknown> {
  return useAnswer(`${base}/${path}`, { timeoutMs });
}

/** Sends an order, which may take minutes. */
export function order(what: string, body: object): Promise<Answer> {
  return ask(`${base}/${what}`, {
    secret: token.get(),
    timeoutMs,
    method: 'PUT',
    body: JSON.stringify(body),
  });
}
