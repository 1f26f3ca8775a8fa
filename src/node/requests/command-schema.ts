import { originForm, type OriginId } from '../../crdt/log-entry.ts';
import type { Command } from '../../state/command.ts';
import {
  phases,
  sourceAcls,
  type MigrationKind,
  type MigrationSource,
} from '../../state/migration/phases.ts';
import type { KvVerb, CatalogVerb, TxnOp } from '../../state/kv/txn.ts';
import type {
  CheckValue,
  CoordinateValue,
  NodeValue,
  PreparedQueryValue,
  ServiceQuery,
  ServiceValue,
  SessionValue,
} from '../../state/values.ts';
import {
  anyText,
  bytes,
  finite,
  flag,
  hexId,
  list,
  MalformedError,
  nullable,
  oneOf,
  optional,
  struct,
  text,
  textMap,
  uint,
  union,
  type Schema,
} from '../../wire/schema.ts';
import { nodeIdForm } from '../../swim/member.ts';
import { aclVariants } from './acl-schema.ts';
import { sharingVariants } from './sharing-schema.ts';

// The encoding of commands that a gateway forwards to the owner of their zone. The limits are above those of the HTTP
// API, so that an operator who raises a limit on one gateway does not meet another one at the owner. The owner alone limits the
// length of clients' texts, so a request has the same result at every gateway.

const name = anyText;
const key = anyText;
const valueBytesMax = 8 * 1024 * 1024;

/** An unsigned 64-bit number: flags, and indexes as clients send them. */
const uint64: Schema<bigint> = {
  pack: (value) => (value <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(value) : BigInt.asIntN(64, value)),
  unpack: (raw, at) => {
    if (typeof raw === 'bigint') return BigInt.asUintN(64, raw);
    if (typeof raw === 'number' && Number.isSafeInteger(raw) && raw >= 0) return BigInt(raw);
    throw new MalformedError(`${at}: not a uint64`);
  },
};

/** A field that may be undefined; packed as null. */
function absent<T>(inner: Schema<T>): Schema<T | undefined> {
  return {
    pack: (value) => (value === undefined ? null : inner.pack(value)),
    unpack: (raw, at) => (raw === null || raw === undefined ? undefined : inner.unpack(raw, at)),
  };
}

/** Removes the fields that `absent` decoded as undefined, since the types declare them as left out. */
function dense<T extends object>(inner: Schema<{ [K in keyof T]: T[K] | undefined }>): Schema<T> {
  return {
    pack: (value) => inner.pack(value),
    unpack: (raw, at) =>
      Object.fromEntries(
        Object.entries(inner.unpack(raw, at)).filter(([, value]) => value !== undefined),
      ) as T,
  };
}

function mapOf<T>(inner: Schema<T>, entriesMax: number): Schema<Readonly<Record<string, T>>> {
  const pairs = list(struct<{ name: string; value: T }>({ name, value: inner }), entriesMax);
  return {
    pack: (value) => pairs.pack(Object.entries(value).map(([entry, of]) => ({ name: entry, value: of }))),
    unpack: (raw, at) => Object.fromEntries(pairs.unpack(raw, at).map((pair) => [pair.name, pair.value])),
  };
}

const meta = nullable(textMap(1024, Infinity));

const node: Schema<NodeValue> = dense<NodeValue>(
  struct({
    id: text(64),
    node: name,
    address: name,
    taggedAddresses: meta,
    meta,
    sourceDigest: absent(text(128)),
    locality: absent(text(1024)),
  }),
);

const service: Schema<ServiceValue> = dense<ServiceValue>(
  struct({
    node: name,
    id: name,
    service: name,
    tags: list(anyText, 10_000),
    address: name,
    taggedAddresses: nullable(
      mapOf(struct<{ address: string; port: number }>({ address: name, port: finite }), 64),
    ),
    port: finite,
    meta,
    weights: struct<{ passing: number; warning: number }>({ passing: finite, warning: finite }),
    enableTagOverride: flag,
    extra: anyText,
    sourceDigest: absent(text(128)),
  }),
);

const check: Schema<CheckValue> = dense<CheckValue>(
  struct({
    node: name,
    checkId: name,
    name,
    status: name,
    notes: anyText,
    output: anyText,
    serviceId: name,
    serviceName: name,
    serviceTags: list(anyText, 10_000),
    type: name,
    definition: anyText,
    sourceDigest: absent(text(128)),
    interval: absent(text(128)),
    timeout: absent(text(128)),
    exposedPort: absent(finite),
  }),
);

const coordinate: Schema<CoordinateValue> = struct<CoordinateValue>({
  node: name,
  segment: name,
  vec: list(finite, 64),
  error: finite,
  adjustment: finite,
  height: finite,
});

const session: Schema<SessionValue> = dense<SessionValue>(
  struct({
    id: text(64),
    name: anyText,
    node: name,
    lockDelayNs: finite,
    behavior: oneOf('release', 'delete'),
    ttl: text(64),
    nodeChecks: nullable(list(name, 1024)),
    serviceChecks: nullable(
      list(struct<{ id: string; namespace: string }>({ id: name, namespace: name }), 1024),
    ),
    checks: absent(list(name, 1024)),
  }),
);

const preparedQuery: Schema<PreparedQueryValue> = struct<PreparedQueryValue>({
  id: text(64),
  name: anyText,
  session: text(64),
  token: name,
  template: struct<PreparedQueryValue['template']>({ type: name, regexp: anyText, removeEmptyTags: flag }),
  service: struct<ServiceQuery>({
    service: anyText,
    failover: struct<ServiceQuery['failover']>({
      nearestN: uint(),
      datacenters: nullable(list(name, 10_000)),
      targets: nullable(
        list(struct<{ datacenter: string; peer: string }>({ datacenter: name, peer: name }), 10_000),
      ),
    }),
    onlyPassing: flag,
    ignoreCheckIds: nullable(list(anyText, 10_000)),
    near: anyText,
    tags: nullable(list(anyText, 10_000)),
    nodeMeta: meta,
    serviceMeta: meta,
    connect: flag,
  }),
  dnsTtl: text(128),
});

const kvVerbs = oneOf<KvVerb>(
  'set',
  'delete',
  'delete-cas',
  'delete-tree',
  'cas',
  'lock',
  'unlock',
  'get',
  'get-tree',
  'get-or-empty',
  'check-session',
  'check-index',
  'check-not-exists',
);
const catalogVerb = oneOf<CatalogVerb>('get', 'set', 'cas', 'delete', 'delete-cas');
const catalogOp = { verb: catalogVerb, index: uint64, invalid: optional(anyText, '') };

const txnOp = union<TxnOp>({
  kv: [
    1,
    struct({
      verb: kvVerbs,
      key,
      value: bytes(valueBytesMax),
      flags: uint64,
      index: uint64,
      session: text(256),
    }),
  ],
  node: [2, withoutEmpty(struct({ ...catalogOp, node }))],
  service: [3, withoutEmpty(struct({ ...catalogOp, service }))],
  check: [4, withoutEmpty(struct({ ...catalogOp, check }))],
  unknown: [
    5,
    withoutEmpty(
      struct({ of: oneOf('kv', 'node', 'service', 'check'), verb: name, invalid: optional(anyText, '') }),
    ),
  ],
} as never);

/** Packs an `invalid` that is left out as ''. */
function withoutEmpty<T extends { invalid: string }>(
  inner: Schema<T>,
): Schema<Omit<T, 'invalid'> & { invalid?: string }> {
  return {
    pack: (value) => inner.pack({ ...value, invalid: value.invalid ?? '' } as T),
    unpack: (raw, at) => {
      const { invalid, ...rest } = inner.unpack(raw, at);
      return invalid === '' ? rest : { ...rest, invalid };
    },
  };
}

const putMode = union<Extract<Command, { kind: 'kv-put' }>['mode']>({
  plain: [1, struct({})],
  cas: [2, struct({ index: uint64 })],
  acquire: [3, struct({ session: text(256) })],
  release: [4, struct({ session: text(256) })],
});

const migrationKind = oneOf<MigrationKind>('kv', 'catalog');
const originId = hexId<OriginId>(originForm);
const remark = text(4096);

/** The number and fields of each command that can be forwarded. */
const variants = {
  ...aclVariants,
  ...sharingVariants,
  'kv-put': [1, struct({ key, flags: uint64, value: bytes(valueBytesMax), mode: putMode })],
  'kv-delete': [2, dense(struct({ key, cas: absent(uint64) }))],
  'kv-delete-tree': [3, struct({ prefix: key })],
  txn: [4, struct({ ops: list(txnOp, 1024) })],
  'session-create': [5, dense(struct({ session, groupId: absent(hexId(nodeIdForm)) }))],
  'lock-intent': [41, struct({ session: text(64), key })],
  'session-destroy': [6, struct({ id: text(64) })],
  'catalog-register': [
    7,
    dense(struct({ node, skipNodeUpdate: flag, service: absent(service), checks: list(check, 10_000) })),
  ],
  'catalog-deregister': [8, struct({ node: name, serviceId: name, checkId: name })],
  'coordinate-update': [9, struct({ coordinate })],
  'zone-delegate': [10, struct({ prefix: key, toNodeId: hexId(nodeIdForm) })],
  'group-dissolve': [40, struct({ id: hexId(nodeIdForm), toNodeId: hexId(nodeIdForm) })],
  'group-resize': [60, struct({ id: hexId(nodeIdForm), size: uint(5) })],
  'migration-step': [
    11,
    struct({
      of: migrationKind,
      prefix: key,
      phase: oneOf(...phases),
      expectStep: uint(),
      reason: remark,
      overridden: list(remark, 64),
      fences: list(struct<{ origin: OriginId; seq: number }>({ origin: originId, seq: uint() }), 4096),
    }),
  ],
  'prepared-query-put': [14, struct({ query: preparedQuery, isNew: flag })],
  'prepared-query-delete': [15, struct({ id: text(64) })],
  'migration-forget': [12, struct({ of: migrationKind, prefix: key, expectStep: uint() })],
  'migration-acl-pause': [70, struct({ id: remark, isOn: flag })],
  'migration-source': [
    13,
    struct({
      source: dense<MigrationSource>(
        struct({
          id: remark,
          timeline: uint(),
          acl: absent(oneOf(...sourceAcls)),
          servers: absent(list(remark, 64)),
        }),
      ),
    }),
  ],
};

/** A command that can be forwarded to an owner. The others concern registers that only this gateway has. */
export type ForwardedCommand = Extract<Command, { kind: keyof typeof variants }>;

export const forwardedCommand: Schema<ForwardedCommand> = union<ForwardedCommand>(variants as never);

/** Which limit of the encoding a command exceeds; undefined: none. Its owner would drop it, and a group could not store it. */
export function sizeProblem(command: ForwardedCommand): string | undefined {
  // The most frequent command is checked without copying its value.
  const checked =
    command.kind === 'kv-put' && command.value.length <= valueBytesMax
      ? { ...command, value: noBytes }
      : command;
  try {
    forwardedCommand.unpack(forwardedCommand.pack(checked), 'command');
    return undefined;
  } catch (error) {
    if (error instanceof MalformedError) return error.message;
    throw error;
  }
}

const noBytes = new Uint8Array();

export function isForwardable(command: Command): command is ForwardedCommand {
  return Object.hasOwn(variants, command.kind);
}
