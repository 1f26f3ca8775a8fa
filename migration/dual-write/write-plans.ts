import { json, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import { parseJson, renderJson, type JsonObject, type JsonValue } from '../../compat/wire/go-json.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { KvDelete, KvPut } from '../../src/state/kv/kv.ts';
import { sourceIndexOf } from '../../src/state/migration/source-index.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import type { Zones } from '../../src/state/zones/zones.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Phases } from '../ports/parts.ts';
import {
  forwardedToken,
  upstreamRequest,
  without,
  type UpstreamRequest,
} from '../../compat/proxy/upstream-request.ts';
import { forwardedFailure } from '../../compat/proxy/replies.ts';
import { isGatewayKey } from '../consul/rules/gateway-keys.ts';
import { kvAbsence, kvRecord } from '../consul/rules/kv-record.ts';
import {
  deleteOp,
  entryOf,
  isDenied,
  plainAnswerOf,
  putOp,
  type TxnError,
} from '../consul/write/consul-txn.ts';
import { changesOf, effectsOf, txnFailure, txnReply, withSourceIndexes } from './client-txn.ts';
import type { DeletedTrees } from './relay.ts';
import { keyTarget, treesOf, treeTarget, type WriteTarget } from '../consul/rules/write-target.ts';

// Plans a dual write: the request to Consul, and how its response becomes the client's reply and the records to store.

export interface PlanContext {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly zones: () => Zones;
}

/** The operations of one write, or of several that share a transaction. */
export interface TxnPlan {
  /** The token that Consul checks. */
  readonly token: string;
  readonly rules: readonly PhaseRule[];
  /** The clients' operations as JSON. */
  readonly ops: readonly string[];
  readonly targets: readonly WriteTarget[];
  readonly deletes: boolean;
  readonly request: Pick<ApiRequest, 'isAbandoned'>;
}

/** One write of a client: what is sent, what it may change, and how it is answered. */
export interface WritePlan extends TxnPlan {
  readonly request: ApiRequest;
  /** When the request came (monotonic milliseconds). */
  readonly startedMs: number;
  /** The write is one operation that cannot fail: it may share a transaction with others like it. */
  readonly shares: boolean;
  /** `deletedIndex`: the index of the transaction; 0 where nothing was deleted. */
  readonly done: (results: readonly JsonObject[], deletedIndex: number) => Written;
  /** Undefined: the original request is sent, so that the client gets Consul's own error text. */
  readonly failed: (errors: readonly TxnError[]) => Reply | undefined;
  /** The keys whose index the write compares. With `errors`, only those of the operations that have failed. */
  readonly compared: (errors?: readonly TxnError[]) => readonly string[];
  /** The request as it came, with Consul's own indexes. */
  readonly plain: () => UpstreamRequest;
  /** Whether Consul's response to `plain` says that something was written. */
  readonly wrote: (status: number, body: string) => boolean;
}

/** What a transaction left behind at Consul. */
export interface Written {
  readonly reply: Reply;
  readonly records: readonly MirrorRecord[];
  readonly trees?: DeletedTrees;
  /** Targets whose resulting state the response does not show. */
  readonly unclear: readonly WriteTarget[];
}

/** Undefined: this command is no write of keys that could be sent to both sides. */
export function planWrite(
  context: PlanContext,
  request: ApiRequest,
  command: Command,
  rules: readonly PhaseRule[],
): WritePlan | undefined {
  const operations = planOperations(context, request, command);
  const startedMs = context.gateway.clock.monoMs();
  return operations && { request, token: forwardedToken(request.token), startedMs, rules, ...operations };
}

type Operations = Omit<WritePlan, 'request' | 'token' | 'startedMs' | 'rules'>;

function planOperations(context: PlanContext, request: ApiRequest, command: Command): Operations | undefined {
  switch (command.kind) {
    case 'kv-put':
      return planPut(context, request, command);
    case 'kv-delete':
    case 'kv-delete-tree':
      return planDelete(context, request, command);
    case 'txn': {
      const body = parseJson(Buffer.from(request.body).toString());
      if (!body.ok || !Array.isArray(body.value)) return undefined;
      return planTxn(context, request, body.value, command.ops);
    }
    default:
      return undefined;
  }
}

const noKeys: ReadonlySet<string> = new Set();
const comparingVerbs: ReadonlySet<string> = new Set(['cas', 'delete-cas', 'check-index']);

function planPut(context: PlanContext, request: ApiRequest, command: KvPut): Operations {
  const { key, mode, value } = command;
  const index = mode.kind === 'cas' ? sourceIndex(context, key, mode.index) : 0n;
  const pretty = request.query.has('pretty');
  return {
    ops: [putOp(command, index)],
    targets: [keyTarget(key)],
    shares: mode.kind === 'plain',
    deletes: false,
    done: ([result]) => {
      const entry = entryOf(result, value);
      return entry === undefined
        ? { reply: json(true, pretty), records: [], unclear: [keyTarget(key)] }
        : { reply: json(true, pretty), records: [kvRecord(entry)], unclear: [] };
    },
    failed: (errors) => singleFailure(errors, pretty),
    compared: () => (mode.kind === 'cas' ? [key] : []),
    plain: () => withCas(request, mode.kind === 'cas' ? index : undefined),
    wrote: isTrue,
  };
}

function planDelete(context: PlanContext, request: ApiRequest, command: KvDelete): Operations {
  const pretty = request.query.has('pretty');
  const tree = command.kind === 'kv-delete-tree';
  const cas = tree ? undefined : command.cas;
  const index = tree || cas === undefined ? 0n : sourceIndex(context, command.key, cas);
  return {
    ops: [deleteOp(command, index)],
    targets: [tree ? treeTarget(command.prefix) : keyTarget(command.key)],
    shares: false,
    deletes: true,
    done: (_, deletedIndex) => ({
      reply: json(true, pretty),
      records: tree ? [] : [kvAbsence(command.key, deletedIndex)],
      ...ofTrees(context, tree ? [command.prefix] : [], deletedIndex, noKeys),
      unclear: [],
    }),
    failed: (errors) => singleFailure(errors, pretty),
    compared: () => (tree || cas === undefined ? [] : [command.key]),
    plain: () => withCas(request, cas === undefined ? undefined : index),
    wrote: isTrue,
  };
}

/** `items`: the operations as they stand in the body; `ops`: the same ones, decoded. */
function planTxn(
  context: PlanContext,
  request: ApiRequest,
  items: readonly JsonValue[],
  ops: readonly TxnOp[],
): Operations {
  const pretty = request.query.has('pretty');
  const { targets, deletes } = changesOf(ops);
  const known = withSourceIndexes(items, (key, index) => sourceIndex(context, key, index));
  const changed = known.some((item, at) => item !== items[at]);
  return {
    targets,
    deletes,
    ops: known.map((item) => renderJson(item)),
    shares: false,
    done: (results, deletedIndex) => {
      const effects = effectsOf(ops, results);
      const set = new Set(effects.entries.map(({ key }) => key));
      return {
        reply: txnReply(results, pretty),
        ...ofTrees(context, treesOf(targets), deletedIndex, set),
        records: [
          ...effects.deleted.map((key) => kvAbsence(key, deletedIndex)),
          ...effects.entries.map(kvRecord),
        ],
        unclear: effects.unclear.map(keyTarget),
      };
    },
    failed: (errors) => (errors.some(({ what }) => isDenied(what)) ? undefined : txnFailure(errors, pretty)),
    compared: (errors) =>
      (errors?.map(({ opIndex }) => ops[opIndex]) ?? ops).flatMap((op) =>
        op?.kind === 'kv' && comparingVerbs.has(op.verb) ? [op.key] : [],
      ),
    plain: () => {
      const upstream = upstreamRequest(request, Infinity);
      return changed ? { ...upstream, body: Buffer.from(renderJson(known)) } : upstream;
    },
    wrote: (status) => status === 200,
  };
}

/** Deletions of all keys below these prefixes but those that the same transaction has `set`. */
function ofTrees(
  { phases }: PlanContext,
  prefixes: readonly string[],
  index: number,
  set: ReadonlySet<string>,
): Pick<Written, 'trees'> {
  if (prefixes.length === 0) return {};
  const keep = (key: string): boolean => set.has(key) || isGatewayKey(key) || phases.ofKey(key) === undefined;
  return { trees: { prefixes, index, keep } };
}

/** Consul's ModifyIndex of a key where this gateway showed `index` for it; any other index as it is. */
function sourceIndex({ gateway, phases, zones }: PlanContext, key: string, index: bigint): bigint {
  const row = gateway.view.get(Kind.kv, key);
  if (row === undefined || row.value === null || BigInt(row.modifyIndex) !== index) return index;
  // Consul was restored or replaced since, so the old index has no meaning any more.
  if (row.timeline < (phases.source?.timeline ?? 0)) return index;
  const known = sourceIndexOf(zones(), row);
  return known === undefined ? index : BigInt(known);
}

/** The request with Consul's index in place of the one that its client knows. */
function withCas(request: ApiRequest, index: bigint | undefined): UpstreamRequest {
  const upstream = upstreamRequest(request, Infinity);
  if (index === undefined || request.query.get('cas') === String(index)) return upstream;
  const path = upstream.path.split('?', 1)[0] as string;
  const rest = without(request.query.raw, 'cas');
  return { ...upstream, path: `${path}?${rest === '' ? '' : `${rest}&`}cas=${index}` };
}

function isTrue(status: number, body: string): boolean {
  return status === 200 && body.trim() === 'true';
}

function singleFailure(errors: readonly TxnError[], pretty: boolean): Reply | undefined {
  const [error] = errors;
  const answer = error === undefined ? undefined : plainAnswerOf(error.what);
  if (answer === undefined) return undefined;
  return answer === false ? json(false, pretty) : forwardedFailure(500, answer);
}
