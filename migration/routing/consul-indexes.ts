import { isJsonObject, parseJson, renderJson, type JsonValue } from '../../compat/wire/go-json.ts';
import { withQuery, type ApiRequest } from '../../compat/wire/http.ts';
import { sourceTimelineOf } from '../../src/state/catalog/own-node-version.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { conditionsOf } from '../../src/state/kv/conditions.ts';
import { rowOfOp } from '../../src/state/kv/txn.ts';
import { sourceIndexOf } from '../../src/state/migration/source-index.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import { ask, serve, type RequestOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { PartContext } from '../ports/parts.ts';
import { modifyIndexesOf } from '../consul/read/modify-indexes.ts';
import { consulIndexMax } from '../consul/rules/consul-index.ts';

/** A register, and the index that a client has read for it. */
type Condition = RequestOf<typeof calls.consulIndexes>[number];

/**
 * Translates the conditions of a request that goes to Consul. A client that has read at a gateway sends that gateway's index, and
 * Consul knows the same version under another one. Behind a load balancer, only the server that has shown the index can tell which.
 *
 * An index is translated only while the server still shows it, so it always stands for the very version that the client has read.
 * Any other index is sent as it is, and fails at Consul.
 */
export class ConsulIndexes {
  readonly #context: PartContext;

  constructor(context: PartContext) {
    this.#context = context;
    serve(context.gateway, calls.consulIndexes, (asked) => asked.map((each) => this.#indexAtGateway(each)));
  }

  /** The request with Consul's indexes. Undefined: it has no index of a gateway. */
  translate(request: ApiRequest, command: Command): Promise<ApiRequest> | undefined {
    const conditions = this.#conditions(command);
    if (conditions.every((each) => each === undefined)) return undefined;
    return this.#lookUp(conditions)
      .then((stamps) => modifyIndexesOf(this.#context, command, stamps))
      .then((indexes) => withIndexes(request, command, indexes));
  }

  /** One for each operation. Undefined: it has no index of a gateway. */
  #conditions(command: Command): readonly (Condition | undefined)[] {
    const of = (kind: Kind, key: string, index: bigint): Condition | undefined =>
      index > consulIndexMax && index <= Number.MAX_SAFE_INTEGER
        ? { kind, key, index: Number(index) }
        : undefined;
    if (command.kind !== 'txn') return conditionsOf(command).map(({ key, index }) => of(Kind.kv, key, index));
    return command.ops.map((op) => {
      if (op.kind === 'kv') return of(Kind.kv, op.key, op.index);
      if (op.kind === 'unknown' || !op.verb.endsWith('cas')) return undefined;
      const row = rowOfOp(this.#context.gateway.view, op);
      return row && of(row.kind, row.key, op.index);
    });
  }

  /** Consul's index for each condition, or 0. */
  async #lookUp(conditions: readonly (Condition | undefined)[]): Promise<readonly number[]> {
    const { gateway } = this.#context;
    const own = conditions.map((each) => (each === undefined ? 0 : this.#indexAtGateway(each)));
    const foreign = conditions.filter((each, at): each is Condition => each !== undefined && own[at] === 0);
    if (foreign.length === 0) return own;
    const answers = gateway.fellowServers().map(async (name) => {
      const told = await ask(gateway, name, calls.consulIndexes, foreign);
      if (!told.some(Boolean)) throw new Error('this server has shown none of the indexes');
      return told;
    });
    // A single index needs only the server that has shown it. A transaction may have indexes of several servers.
    const all = await Promise.allSettled(foreign.length === 1 ? [Promise.any(answers)] : answers);
    const told = all.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
    return conditions.map(
      (each, at) =>
        own[at] || (each && told.map((indexes) => indexes[foreign.indexOf(each)]).find(Boolean)) || 0,
    );
  }

  /** Consul's index of the version. 0: this server does not show the index, or Consul was restored since. */
  #indexAtGateway({ kind, key, index }: Condition): number {
    const { gateway, phases } = this.#context;
    const row = gateway.view.get(kind, key);
    if (row?.modifyIndex !== index || row.value === null) return 0;
    if ((sourceTimelineOf(row) ?? row.timeline) < (phases.source?.timeline ?? 0)) return 0;
    return sourceIndexOf(new Zones(readGrants(gateway.view)), row) ?? 0;
  }
}

/** `indexes`: one for each operation; 0 leaves it unchanged. */
function withIndexes(request: ApiRequest, command: Command, indexes: readonly number[]): ApiRequest {
  if (!indexes.some(Boolean)) return request;
  if (command.kind !== 'txn') return withQuery(request, 'cas', String(indexes[0]));
  const body = parseJson(Buffer.from(request.body).toString());
  if (!body.ok || !Array.isArray(body.value) || body.value.length !== indexes.length) return request;
  const items = body.value.map((item: JsonValue, at) => {
    const [op, index] = [command.ops[at], indexes[at]];
    if (op === undefined || !index) return item;
    return withField(item, op.kind === 'kv' ? ['kv', 'index'] : [op.kind, op.kind, 'modifyindex'], index);
  });
  return { ...withQuery(request, 'cas', undefined), body: Buffer.from(renderJson(items)) };
}

/** Replaces a nested field. As in Go, the names of fields may have any case. */
function withField(json: JsonValue, [name, ...inner]: readonly string[], value: JsonValue): JsonValue {
  if (name === undefined) return value;
  if (!isJsonObject(json)) return json;
  return Object.fromEntries(
    Object.entries(json).map(([field, old]) => [
      field,
      field.toLowerCase() === name ? withField(old, inner, value) : old,
    ]),
  );
}
