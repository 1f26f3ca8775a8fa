import { createHash } from 'node:crypto';
import {
  decodeDefinition,
  hiddenToken,
  renderDefinition,
} from '../../../compat/prepared-query/definition.ts';
import { GoFields, type JsonObject } from '../../../compat/wire/go-json.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { canonicalSessionId, uuidProblem } from '../../../src/state/sessions/id.ts';
import { encodeValue, type PreparedQueryValue } from '../../../src/state/values.ts';

/** A prepared query as Consul lists it. */
export interface SourceQuery {
  /** Its id, as registers have it. */
  readonly key: string;
  /** Consul's ModifyIndex and CreateIndex. */
  readonly stamp: number;
  readonly created: number;
  readonly value: PreparedQueryValue;
  readonly digest: string;
}

/** The error says why the query cannot be copied. */
export function decodeSourceQuery(raw: JsonObject): Result<SourceQuery, string> {
  const fields = new GoFields(raw, 'PreparedQuery');
  const id = fields.string('ID');
  const [stamp, created] = [fields.int('ModifyIndex'), fields.int('CreateIndex')];
  const value = decodeDefinition(fields, canonicalSessionId(id));
  const problem = fields.problem ?? uuidProblem(id);
  if (problem !== undefined) return err(problem);
  if (value.token === hiddenToken)
    return err('its token is hidden from the token of the gateways, which needs acl:write for it');
  return ok({ key: value.id, stamp, created, value, digest: digestQuery(value) });
}

/** Hex SHA-256 of what gateways know of a query. */
export function digestQuery(value: PreparedQueryValue): string {
  const text = renderDefinition(value, { createIndex: 0, modifyIndex: 0 });
  return createHash('sha256').update(text).digest('hex');
}

/** What a client calls the query. */
export function nameOfQuery({ id, name }: Pick<PreparedQueryValue, 'id' | 'name'>): string {
  return name === '' ? id : name;
}

export function queryRecord({ key, stamp, created, value }: SourceQuery): MirrorRecord {
  const ix = value.session === '' ? null : canonicalSessionId(value.session);
  return { kind: Kind.preparedQuery, key, stamp, born: created, value: encodeValue(value), ix };
}

/** `stamp`: the index at which Consul no longer had the query. */
export function goneQueryRecord(key: string, stamp: number): MirrorRecord {
  return { kind: Kind.preparedQuery, key, stamp, born: 0, value: null, ix: null };
}

/** The id in the response to a creation. */
export function idOfCreated(body: Uint8Array): string | undefined {
  const { ID: id } = JSON.parse(Buffer.from(body).toString('utf8')) as { readonly ID?: unknown };
  return typeof id === 'string' ? id : undefined;
}
