import { z } from 'zod';
import { sourceAcls } from '../../src/state/migration/phases.ts';
import { aclsTrustedMs } from '../../compat/acl/revocations.ts';
import { checkMsMax, findingsForm } from '../acl/verdict-check.ts';
import { partSchema } from '../report/evidence/snapshot.ts';
import { evidenceRequestSchema, restartSchema } from '../report/shadow/evidence-schema.ts';
import { rowsMax, tiesMax } from '../../compat/incident/clients/usage.ts';
import { displacedHostForm } from '../../compat/light/displaced-host.ts';
import { usesModel } from '../report/usage/usage-model.ts';
import type { Call } from './calls.ts';
import {
  bypassFindingsSchema,
  openWriteSchema,
  gatewayFactsSchema,
  headsSchema,
  kindSchema,
  logPosition,
  ownGateFactsSchema,
  pauseReplySchema,
  peerFactsSchema,
  prefixSchema,
  reasonSchema,
  rehearsalSchema,
} from './schemas.ts';
import type { Exchange } from './shared-value.ts';
import type { GatewayStatus } from '../status.ts';
import { Kind } from '../../src/state/kinds.ts';
import { datacenterProgressForm } from '../ports/heard-datacenters.ts';

export const changesMax = 4000;
const changeCursor = z.object({
  run: z.number(),
  count: z.int().nonnegative(),
  skipped: z.int().nonnegative(),
});

// Every call between the migrations of gateways. Topics and fields are on the wire, and a fleet may mix releases: never rename
// one, and give each new field a default.

function call<Request extends z.ZodType, Reply extends z.ZodType>(
  declared: Call<Request, Reply>,
): Call<Request, Reply> {
  return declared;
}

/** The call of a `SharedValue`. A malformed value counts as none. */
function exchange<T>(topic: string, limitMs: number, value: z.ZodType<T>): Exchange<T> {
  const told = value.nullable().catch(null);
  return { topic, request: told, reply: told, limitMs: () => limitMs };
}

/** The body of a request or reply that carries no information. */
const nothing = z.unknown();
const rule = z.object({ of: kindSchema, prefix: prefixSchema });
const key = z.string().max(64 * 1024);
const count = z.int().nonnegative();
const pauseId = z.string().max(128);
const label = z.string().max(1024);
/** How long the called gateway waits before it gives up. */
const waitMs = z.number().min(0).max(600_000);
/** How much longer the caller waits than the called gateway, to allow for the network. */
const marginMs = 2000;
const waitAndMargin = (request: { readonly waitMs: number }): number => request.waitMs + marginMs;

/** See `apiPortsOf`. */
const apiPorts = z.array(label).readonly().nullish();
const consulSettings = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('read'),
    /** The settings in which Consul departs from its default. */
    allDepartures: z.array(z.object({ key: label, value: z.string() })).readonly(),
    apiPorts,
    hasDefaultToken: z.boolean(),
    isCleanupOff: z.boolean().optional(),
  }),
  /** `hidden`: asking again does not help. */
  z.object({ kind: z.enum(['hidden', 'silent']), why: z.string() }),
]);

export type ConsulSettings = z.infer<typeof consulSettings>;

export const bypassBatchMax = 500;
export const windowRestartsMax = 200;

/** How long a write of the catalog in `local-reads` waits for a silent server of its group. */
export const writtenMsMax = 1000;

/** How long a cutover looks for the direct writes that its write pause has missed. */
export const closingMsMax = 150_000;

export const calls = {
  // The fleet

  /** What a gateway can do, and the steps that it has applied. */
  hello: call({ topic: 'hello', request: nothing, reply: peerFactsSchema, limitMs: () => 2000 }),
  /** Why replication from Consul is paused; null: it runs. */
  replicationPause: exchange(
    'paused',
    3000,
    z.object({ atMs: z.number(), reason: z.string().max(4096).nullable() }),
  ),
  rehearsed: exchange('rehearsed', 3000, rehearsalSchema),

  // Steps

  gateFacts: call({ topic: 'facts', request: rule, reply: ownGateFactsSchema, limitMs: () => 3000 }),
  /** `differing`: the IDs of the services and checks that only one of the server's two agents runs. */
  swappedServer: call({
    topic: 'swapped-server',
    request: nothing,
    reply: z.object({ hasPorts: z.boolean(), differing: z.array(z.string()) }),
    limitMs: () => 5000,
  }),
  /** Replies once the gateway has applied a step, and serves no request that was routed before it. */
  untilApplied: call({
    topic: 'acting',
    request: rule.extend({ step: count, waitMs }),
    reply: nothing,
    limitMs: waitAndMargin,
  }),
  /** Pauses the writes under a rule, or extends the pause that has this id. */
  pauseWrites: call({
    topic: 'hold',
    request: rule.extend({ id: pauseId, step: count, forMs: z.number().min(1).max(10_000) }),
    reply: pauseReplySchema,
    limitMs: ({ forMs }) => forMs + marginMs,
  }),
  resumeWrites: call({
    topic: 'release',
    request: z.object({ id: pauseId }),
    reply: nothing,
    limitMs: () => 2 * marginMs,
  }),
  /** The head of the gateway's log, and those of the groups that it leads. */
  head: call({
    topic: 'head',
    request: nothing,
    reply: logPosition.extend({ groupHeads: headsSchema.default([]) }),
    limitMs: () => marginMs,
  }),
  /** Replies once the gateway has these logs up to these positions. */
  untilSeen: call({
    topic: 'heads',
    request: z.object({ heads: headsSchema, waitMs }),
    reply: nothing,
    limitMs: waitAndMargin,
  }),
  /**
   * The copier compares a rule with Consul, and stores what differs. `isHeld`: writes are paused. The other fields are
   * those of `CompareOptions` and `Compared`.
   */
  compare: call({
    topic: 'compare',
    request: rule.extend({
      waitMs,
      isHeld: z.boolean().default(false),
      gateways: z.array(label).readonly().optional(),
    }),
    reply: z.object({
      entries: count,
      changed: count,
      isWhole: z.boolean().default(true),
      head: logPosition,
    }),
    limitMs: waitAndMargin,
    isLong: true,
  }),
  /** What the gateway's clients have written under a rule since the last call with this id. Null: it does not know. */
  recordedWrites: call({
    topic: 'recorded-writes',
    request: rule.extend({ id: pauseId, isFirst: z.boolean() }),
    reply: z.array(z.string()).nullable(),
    limitMs: () => 5000,
  }),
  /** The copier adopts the direct changes of the catalog that its cutover has missed, and replies with their number. */
  closeCatalog: call({
    topic: 'close-catalog',
    request: nothing,
    reply: count,
    limitMs: () => closingMsMax + marginMs,
    isLong: true,
  }),
  /** Waits until reverse replication has written everything under a rule to Consul. */
  drainReverse: call({
    topic: 'drain-back',
    request: z.object({
      of: kindSchema.default('kv'),
      prefix: prefixSchema,
      waitMs,
      /** Logs that must have arrived before it is known what has to be replicated. */
      heads: headsSchema.default([]),
      /** Writes are paused, so Consul takes over the locks now. */
      isHeld: z.boolean().default(false),
      /** The operator accepts that locks are lost. */
      mayLoseLocks: z.boolean().default(false),
    }),
    reply: z.object({
      drained: z.boolean(),
      /** Keys that were written directly at Consul. */
      contested: count.default(0),
    }),
    limitMs: waitAndMargin,
  }),
  /** A rollback was aborted: the keeper takes back the locks at Consul. */
  keepAuthority: call({
    topic: 'keep-authority',
    request: z.object({ prefix: prefixSchema }),
    reply: nothing,
    limitMs: () => 2 * marginMs,
  }),

  /** For each session: how long ago the gateway created or renewed it at Consul. Null: it has not. */
  renewals: call({
    topic: 'renewals',
    request: z.array(z.string().max(64)).readonly(),
    reply: z.array(z.number().nullable()),
    limitMs: () => marginMs,
  }),
  /** Which of the compared settings the gateway's configuration has. The copier adds Consul's, at most `ageMsMax` old. */
  settings: call({
    topic: 'settings',
    request: z.object({ ageMsMax: z.number().min(0), waitMs }),
    reply: z.object({
      setKeys: z.array(label).readonly(),
      apiPorts,
      /** Clients have resolved `consul.service.consul` lately. */
      resolvesConsul: z.boolean().default(false),
      /** Clients without a token have asked for data lately, and the gateway has no default token for them. */
      servesAnonymous: z.boolean(),
      consul: consulSettings.nullable(),
    }),
    limitMs: waitAndMargin,
  }),
  /** By endpoint of discovery: the most requests of the gateway that Consul can have finished between two times. */
  sentReads: call({
    topic: 'sent-reads',
    request: z.object({
      fromAgoMs: z.number(),
      toAgoMs: z.number(),
      took: z.record(z.string(), z.object({ maxMs: z.number(), sumMs: z.number() })).default({}),
    }),
    reply: z.record(z.string(), z.number()),
    limitMs: () => marginMs,
  }),
  /** What a gateway has seen in the metrics of Consul's servers. */
  consulClients: call({
    topic: 'consul-clients',
    request: nothing,
    reply: z.object({
      /** `keptMs`: how long the client counts after it was last seen. */
      seen: z
        .array(
          z.object({
            server: label,
            kind: label,
            count,
            agoMs: z.number(),
            keptMs: z.number().default(60_000),
          }),
        )
        .readonly(),
      /** The servers whose metrics the gateway reads. */
      watched: z.array(label).readonly().default([]),
      /** What could not be checked, in sentences. */
      unseen: z.array(z.string()).readonly(),
    }),
    limitMs: () => 15_000,
  }),

  // Clients' writes

  /** The term of a rule at the gateway. `isHeld`: its writes are paused. */
  ruleTerm: call({
    topic: 'rule-term',
    request: z.object({ prefix: prefixSchema }),
    reply: z.object({ term: z.number(), isHeld: z.boolean() }),
    limitMs: () => 2000,
  }),
  /** Whether the keeper has taken over the lock of a key at Consul. */
  untilKept: call({
    topic: 'kept',
    request: z.object({ key, waitMs }),
    reply: z.boolean(),
    limitMs: (request) => 2 * request.waitMs,
  }),
  /** Announces a write to the other servers of a group. */
  written: call({
    topic: 'catalog-written',
    request: z.object({
      /** The versions that the writer has of what was written. Null: it has not stored the write yet, or its call was lost. */
      rows: z
        .array(
          z.object({
            kind: z.enum(Kind),
            key: z.string(),
            term: z.number(),
            timeline: z.number(),
            stamp: z.number(),
          }),
        )
        .nullable(),
    }),
    reply: nothing,
    limitMs: () => writtenMsMax,
  }),
  /** The reply proves that the called server's earlier `written` calls have arrived. */
  contact: call({ topic: 'catalog-contact', request: z.null(), reply: nothing, limitMs: () => writtenMsMax }),
  /** What the copier has of Consul: see routing/copy-age.ts. A rule whose lag is unknown is left out. */
  copyProof: call({
    topic: 'copy-proof',
    request: nothing,
    reply: z.object({
      rules: z.array(
        rule.extend({
          lagMs: z.number().nonnegative(),
          scanAgeMs: z.number().nonnegative(),
          hasGaps: z.boolean(),
        }),
      ),
      heads: z.array(logPosition),
    }),
    limitMs: () => 2000,
  }),
  /** Consul's index for each index that the gateway has shown. 0: it does not show that index for the key. */
  consulIndexes: call({
    topic: 'consul-indexes',
    request: z.array(z.object({ kind: z.enum(Kind).default(Kind.kv), key: z.string(), index: z.number() })),
    reply: z.array(z.number()),
    // Without this reply a valid `?cas=` fails, which is worse than a slow one.
    limitMs: (_, { groupWaits }) => groupWaits().callMs,
  }),

  // Consul's ACLs

  /** A gateway without `migration.source` asks one that has it. The reply depends on `what` (acl/acl-of-peers.ts). */
  consulAcl: call({
    topic: 'source-acl',
    request: z.object({
      what: z.enum(['acl', 'token', 'policy', 'role', 'key-list-policy', 'verdicts', 'indexes']),
      /** The secret of a token, or the id of a policy or role; else ''. */
      id: z.string().max(4096),
      acl: z.enum(sourceAcls).optional(),
    }),
    reply: z.unknown(),
    limitMs: () => 5000,
  }),
  /** Consul has acknowledged a change of the tokens, roles, policies or auth methods with these IDs or names. */
  aclsChanged: call({
    topic: 'acls-changed',
    request: z.array(z.string()).readonly(),
    reply: nothing,
    limitMs: () => aclsTrustedMs,
  }),
  /** Compares what tokens may do at the gateway with what they may do at Consul. */
  aclVerdicts: call({
    topic: 'acl-verdicts',
    request: z.object({ acl: z.enum(sourceAcls), ageMsMax: z.number().min(0) }),
    reply: findingsForm,
    limitMs: () => 1.5 * checkMsMax,
    isLong: true,
  }),

  /**
   * Replies once the gateway has paused the writes of ACLs under this id, and none is under way. An empty id only asks whether it
   * responds.
   */
  aclsPaused: call({
    topic: 'acls-paused',
    request: z.object({ id: pauseId, waitMs }),
    reply: nothing,
    limitMs: waitAndMargin,
  }),

  // Federation. Other datacenters may call the topics that begin with `wan-`.

  datacenterProgress: call({
    topic: 'wan-progress',
    request: datacenterProgressForm,
    reply: datacenterProgressForm,
    limitMs: () => 3000,
  }),
  heardDatacenters: exchange('heard-datacenters', 3000, z.array(datacenterProgressForm).max(1000).readonly()),
  /** Makes the next call at all gateways of a secondary. Replies with the reasons of those that failed. */
  pauseGlobalAcls: call({
    topic: 'wan-hold-acls',
    request: z.object({
      primary: datacenterProgressForm,
      without: z.array(label).max(1000).readonly(),
      waitMs,
    }),
    reply: z.array(z.string()),
    limitMs: (request) => waitAndMargin(request) + marginMs,
  }),
  /** Replies once the gateway has stored the primary's write pause, and forwards no write of global ACLs. */
  globalAclsPaused: call({
    topic: 'global-acls-held',
    request: z.object({ primary: datacenterProgressForm, waitMs }),
    reply: nothing,
    limitMs: waitAndMargin,
  }),

  // Operators

  /** Forwards a command or a question to the gateway that is responsible for it. Some commands read all of Consul. */
  operatorRequest: call({
    topic: 'order',
    request: z.object({ what: z.string(), body: z.unknown() }),
    reply: z.object({
      status: z.number(),
      body: z.unknown(),
      /** The gateway is not responsible, and did nothing: the request may be repeated. */
      isMisdirected: z.boolean().optional(),
      /** As in `MigrationAnswer`. */
      isPassing: z.boolean().optional(),
    }),
    limitMs: () => 600_000,
    isLong: true,
  }),
  panic: call({
    topic: 'panic',
    request: z.object({ prefix: prefixSchema, reason: reasonSchema }),
    reply: nothing,
    limitMs: () => 5000,
  }),
  /** It is shown as it is, so that fields of a later release are not lost. */
  status: call({
    topic: 'control-status',
    request: nothing,
    reply: z.custom<GatewayStatus>(),
    limitMs: () => 5000,
  }),
  /** How often clients used each endpoint that the gateways refuse. */
  usedEndpoints: call({
    topic: 'used-endpoints',
    request: nothing,
    reply: z.record(z.string(), z.number()),
    limitMs: () => 5000,
  }),
  /** Some hosts that have called each of those endpoints. */
  endpointHosts: call({
    topic: 'endpoint-hosts',
    request: nothing,
    reply: z.record(z.string(), z.array(z.string())),
    limitMs: () => 5000,
  }),
  /** Consul's client agents that are alive. Null: Consul does not tell. */
  hostsLeft: call({
    topic: 'hosts-left',
    request: nothing,
    reply: z.object({ count: z.number(), names: z.array(z.string()) }).nullable(),
    limitMs: () => 1000,
  }),
  /** Waits until the copier has sent Consul what hosts have published up to this position in a log. */
  exportNow: call({
    topic: 'export-now',
    request: z.object({ head: logPosition, waitMs }),
    reply: nothing,
    limitMs: waitAndMargin,
  }),
  /** Whether a light agent sends its heartbeats to the called gateway. */
  hearsHost: call({
    topic: 'hears-host',
    request: z.object({ node: z.string() }),
    reply: z.boolean(),
    limitMs: () => 1000,
  }),
  /** Creates the node of a new host at Consul. Null: it has its own name at Consul. Otherwise the reason why not. */
  claimHostName: call({
    topic: 'claim-host-name',
    request: z.object({ node: z.string(), id: z.string(), address: z.string() }),
    reply: z.string().nullable(),
    // Longer than its caller waits, so that a stall is not taken for a refusal.
    limitMs: () => 5000,
  }),

  // Reports

  reportFacts: call({
    topic: 'report-facts',
    request: prefixSchema,
    reply: gatewayFactsSchema,
    limitMs: () => 3000,
  }),
  evidence: call({
    topic: 'evidence',
    request: evidenceRequestSchema,
    reply: partSchema,
    limitMs: (request) => 5000 + request.settleMs,
  }),
  /** The secret for redaction. */
  evidenceSecret: exchange(
    'evidence-secret',
    2000,
    z.object({
      secret: z.string().regex(/^[0-9a-f]{64}$/),
      madeMs: z.number(),
    }),
  ),
  windowRestarts: exchange(
    'window-restarts',
    3000,
    z.object({ atMs: z.number(), all: z.array(restartSchema).max(windowRestartsMax) }),
  ),
  /** The gateway gathers evidence actively. `sweep`: it also compares every entry. */
  probe: call({
    topic: 'probe',
    request: rule.extend({ sweep: z.boolean() }),
    reply: z.object({ isClean: z.boolean() }),
    limitMs: () => 540_000,
    isLong: true,
  }),
  /** Which clients use which prefixes. */
  usage: call({
    topic: 'usage',
    request: nothing,
    reply: z.object({
      sinceMs: z.number(),
      rows: z
        .array(
          z.object({
            accessor: label,
            address: label,
            prefix: label,
            uses: usesModel,
            host: label.optional(),
            isFolded: z.boolean().optional(),
            idleMs: z.number().optional(),
          }),
        )
        .max(rowsMax)
        .readonly(),
      ties: z
        .array(z.object({ prefixes: z.array(label).readonly(), trees: z.array(label).readonly() }))
        .max(tiesMax)
        .readonly(),
      isTieLost: z.boolean(),
      countedSinceMs: z.number(),
      displaced: z.array(displacedHostForm).readonly(),
    }),
    limitMs: () => 5000,
  }),
  /** The changes that a gateway has made since the cursor. Times other than `fleetMs` are monotonic ones of that gateway. */
  changes: call({
    topic: 'changes',
    request: changeCursor.nullish(),
    reply: z.object({
      cursor: changeCursor,
      monoMs: z.number(),
      fleetMs: z.number(),
      /** When it last had more changes than it looks at. */
      skippedMs: z.number().nullable(),
      /** How many changes it has made since the cursor, and does not tell. */
      untold: z.int().nonnegative(),
      /** A gateway that has the logs up to these heads has the untold changes too. */
      heads: headsSchema,
      changes: z
        .array(
          z.object({
            kind: z.int(),
            key: z.string(),
            service: z.string(),
            term: z.number(),
            timeline: z.number(),
            stamp: z.number(),
            /** When it was committed. Consul may have acknowledged it up to `earlierMs` before. */
            atMs: z.number(),
            earlierMs: z.number().nonnegative(),
            /** It is a dual write, and `atMs` is when its client was answered. */
            isAcknowledged: z.boolean().optional(),
            /** This many other versions may have been overwritten before replication saw them. */
            unseen: z.int().nonnegative().optional(),
          }),
        )
        .max(changesMax),
    }),
    limitMs: () => 8000,
  }),
  /** For each key: the latest write that the gateway made at Consul, up to the index. */
  latestWrites: call({
    topic: 'bypass-known',
    request: z.array(z.object({ key, index: z.number() })).max(bypassBatchMax),
    reply: z.array(
      z.object({
        index: z.number(),
        deleted: z.boolean(),
        /** A session held the key after that write. */
        locked: z.boolean().optional(),
        open: z.boolean(),
        /** The gateway wrote the key without learning the index. */
        mayBeOwn: z.boolean().optional(),
        /** For how long it has remembered its writes. */
        runningMs: z.number().optional(),
      }),
    ),
    limitMs: () => 3000,
  }),
  /** Tells the copier of a write at Consul that another gateway has stored, and has not made itself. */
  foreignWrite: call({
    topic: 'bypass-seen',
    request: openWriteSchema,
    reply: nothing,
    limitMs: () => 3000,
  }),
  /** The writes that bypassed the gateways, by the gateway that found them. */
  bypassFound: exchange('bypass-found', 3000, bypassFindingsSchema.array().max(1000).readonly()),
};
