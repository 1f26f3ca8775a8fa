import { useAnswer, type Live } from '../live.ts';
import type { Write } from '../write.ts';

const base = '/v1/grapevine/migration';
/** Steps wait for gateways; plans and verifications read all keys. */
const timeoutMs = 600_000;

/** Asks the gateway once about the migration. `path` is below that of the migration. */
export function useMigrationAnswer(path: string): Live<unknown> {
  return useAnswer(`${base}/${path}`, { timeoutMs });
}

/** A command, which may take minutes. */
export function commandWrite(what: string, body: object): Write {
  return { method: 'PUT', path: `${base}/${what}`, timeoutMs, body: JSON.stringify(body) };
}
