import type { ProxiedReply, ProxiedRequest } from '../../compat/http/interceptor.ts';
import { decodeTxn } from '../../compat/routes/txn/decode.ts';
import {
  failure,
  withQuery,
  type ApiRequest,
  type DeferredReply,
  type Reply,
  type RouteResult,
} from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import { inTime } from '../../src/kernel/clock.ts';
import type { Command } from '../../src/state/command.ts';
import { authorityOf, isDual, readerOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import { isReadOnly, type TxnOp } from '../../src/state/kv/txn.ts';
import type { SessionStrategy } from '../locks/session-pairs.ts';
import { countTxn } from '../../compat/incident/clients/count-request.ts';
import { isTrial, type PartContext } from '../ports/parts.ts';
import { ownReply } from '../../compat/proxy/replies.ts';
import { isGatewayKey } from '../consul/rules/gateway-keys.ts';
import { changesOf } from '../dual-write/client-txn.ts';
import type { DualWriter } from '../dual-write/dual-writer.ts';
import { isGuarded } from '../dual-write/missed-step.ts';
import {
  catalogTarget,
  unknownTarget,
  keyTarget,
  treeTarget,
  type WriteTarget,
} from '../consul/rules/write-target.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import {
  hasConsulIndex,
  hasKnownPermissions,
  isBlocking,
  isConsistent,
  isStale,
  type Routed,
} from './routed-request.ts';
import { relayTxn } from './catalog-relay.ts';
import {
  checkStep,
  isRepeatable,
  showsState,
  whileSourceDecides,
  type StepCheck,
} from './consistent-read.ts';
import { ConsulIndexes } from './consul-indexes.ts';
import { isOfGatewayNode } from './gateway-node-requests.ts';
import type { CopyAge } from './copy-age.ts';
import type { GroupPeers } from './group-peers.ts';
import { joinRoutings, routingBelow, routingOfKey, type KeyRouting } from './key-routing.ts';
import { LentLockDelays } from '../locks/lent-lock-delays.ts';
import { delayRefusal, heldRefusal, type WantedLock, wantedLocks } from '../locks/lock-refusal.ts';
import { type LockCheck, LocksAfterCutover } from '../locks/locks-after-cutover.ts';
import { MergedLists } from './merged-lists.ts';
import { mixedTree, mixedTxn } from './mixed-authority.ts';
import { noSource, ownReplyOf } from './replies.ts';
import type { SourcePass } from './source-pass.ts';
import type { RequestsUnderWay } from './under-way.ts';
import type { WriteAdmission } from './write-admission.ts';
import type { WritePauses } from './write-pauses.ts';
import { isListing, keysRead } from '../../compat/routes/kv/kv.ts';
import { untilKeysChange } from './until-keys-change.ts';
import { refusalOf, renewed } from '../../compat/acl/permissions.ts';

/** Replication may stop while a query waits for the copy, so Consul is asked after this time in any case. */
const copyWaitMsMax = 5000;

export interface KeyRouterParts {
  readonly pauses: Pick<WritePauses, 'pauseOf'>;
  /** Undefined: this gateway has no `migration.source`. */
  readonly dual: DualWriter | undefined;
  readonly sessions: Pick<SessionStrategy, 'adopt'> | undefined;
  readonly peers: GroupPeers;
  readonly copy: CopyAge;
  readonly source: SourcePass;
  readonly writes: WriteAdmission;
  readonly underWay: RequestsUnderWay;
}

/** Routes requests about keys, `/v1/kv/` and `/v1/txn`, by the phases of their rules (the table of docs/migration.md). */
export class KeyRouter {
  readonly #context: PartContext;
  readonly #parts: KeyRouterParts;
  readonly #indexes: ConsulIndexes;
  readonly #lockDelays: LentLockDelays;
  readonly #afterCutover: LocksAfterCutover;
  readonly #merged: MergedLists | undefined;

  constructor(context: PartContext, parts: KeyRouterParts) {
    this.#context = context;
    this.#parts = parts;
    this.#indexes = new ConsulIndexes(context);
    this.#lockDelays = new LentLockDelays(context.gateway);
    this.#afterCutover = new LocksAfterCutover(context);
    this.#merged = context.proxy && new MergedLists(context, context.proxy);
  }

  start(): void {
    this.#lockDelays.start();
    this.#afterCutover.start();
  }

  stop(): void {
    this.#lockDelays.stop();
    this.#afterCutover.stop();
  }

  /** The rules that a read of keys is under. */
  rulesOfRead(request: ApiRequest): readonly PhaseRule[] {
    return this.#routingOfRead(request).rules;
  }

  read(asked: RoutedRequest): Routed {
    const { request } = asked;
    const routing = this.#routingOfRead(request);
    if (needsOneSide(request) && routing.authority !== 'here') return failure(409, notYet(request.rest));
    if (routing.authority === undefined) return this.#list(asked);
    if (this.#isReadAtGateway(asked, routing)) return undefined;
    const isMixingModes =
      isBlocking(asked) && !hasConsulIndex(asked) && this.#parts.copy.isCurrent(routing.rules);
    if (isMixingModes && routing.reader === 'here' && hasKnownPermissions(request))
      return this.#afterCopyChanges(asked);
    return this.#readAtConsul(asked, routing);
  }

  #readAtConsul(asked: RoutedRequest, { rules }: KeyRouting): ProxiedRequest | Reply {
    const { request } = asked;
    const { source } = this.#parts;
    const isAtGateway = (): boolean => this.#isReadAtGateway(asked, this.#routingOfRead(request));
    const passed = source.pass(asked, rules, isAtGateway);
    if (passed.kind !== 'proxied' || isStale(asked)) return passed;
    return whileSourceDecides(passed, {
      ...this.#stepCheck(asked, [request.rest], () => this.rulesOfRead(request)),
      here: () => (isAtGateway() ? source.answerAfterWait(asked) : undefined),
      again: isRepeatable(asked) ? () => proxiedReplyOf(source.pass(asked, rules)) : undefined,
      clock: this.#context.gateway.clock,
    });
  }

  /**
   * A blocking query that Consul must serve, with the index of a stale read. Consul does not know that index and would respond at
   * once, so a client that alternates the two would ask in a loop. The query therefore first waits for a change of the copy.
   */
  #afterCopyChanges(asked: RoutedRequest): ProxiedRequest {
    const { gateway } = this.#context;
    const { request, options } = asked;
    const waiting = new AbortController();
    const keys = {
      prefix: request.rest,
      counts: isListing(request) ? () => true : undefined,
      index: Number(options.index),
    };
    const stopTimer = gateway.clock.after(Math.min(options.waitMs, copyWaitMsMax), () => waiting.abort());
    let cancel = (): void => waiting.abort();
    const reply = untilKeysChange(gateway, keys, waiting.signal).then(async () => {
      stopTimer();
      const now = {
        ...asked,
        request: withQuery(await renewed(request), 'index', undefined),
        options: { ...options, index: 0 },
      };
      const routed = this.read(now);
      if (routed === undefined) return ownReplyOf(now, gateway);
      if (routed.kind === 'proxied') ({ cancel } = routed);
      return proxiedReplyOf(routed);
    });
    return { kind: 'proxied', reply, cancel: () => cancel() };
  }

  write(asked: RoutedRequest): Routed {
    const { phases } = this.#context;
    const { method, query, rest: key } = asked.request;
    const isTree = method === 'DELETE' && query.has('recurse');
    const { rules, authority } = isTree ? routingBelow(phases, key) : routingOfKey(phases, key);
    if (rules.length === 0) return undefined;
    const targets = [isTree ? treeTarget(key) : keyTarget(key)];
    return this.#parts.writes.admit(asked, {
      pause: this.#parts.pauses.pauseOf('kv', key),
      rules,
      targets,
      route: () => {
        if (authority === undefined) return failure(409, mixedTree(phases, key));
        if (authority === 'here') return this.#decideAtGateway(serveLocally(asked));
        return this.#writeAtConsul(asked, rules, { targets, deletes: method === 'DELETE' });
      },
    });
  }

  /** Consul may accept a transaction that this gateway cannot decode, such as a larger one. Then anything may have changed. */
  #passUndecoded(asked: RoutedRequest): Routed {
    const { source, dual, underWay } = this.#parts;
    const passed = source.passUnruled(asked);
    const afterIndex = this.#context.proxy?.highWater ?? 0;
    const noteAccepted = ({ status }: ProxiedReply): void => {
      if (status !== 200) return;
      dual?.ownWrites.noteUnindexed([treeTarget('')], afterIndex);
      underWay.breakRecords();
    };
    if (passed?.kind === 'proxied') passed.reply.then(noteAccepted, () => undefined);
    return passed;
  }

  txn(asked: RoutedRequest): Routed {
    const { pauses, source, writes } = this.#parts;
    const { request } = asked;
    const own = serveLocally(asked);
    if (own.kind !== 'write' || own.command.kind !== 'txn') {
      // Behind a swapped server's gateway, Consul has the highest limit that a host may have.
      const isOverLimit =
        own.kind === 'reply' && own.status === 413 && this.#context.settings.server !== undefined;
      if (isOverLimit || this.#isRefusedByGateway(asked)) return own;
      return writes.admit(asked, {
        pause: pauses.pauseOf('kv', '') ?? pauses.pauseOf('catalog', ''),
        rules: [],
        targets: [unknownTarget],
        route: () => this.#passUndecoded(asked) ?? own,
      });
    }
    const { ops } = own.command;
    if (ops.length === 0) return undefined;
    const routings = ops.map((op) => this.#routingOfOp(op));
    const { rules, authority, reader } = joinRoutings(routings);
    if (asked.context.clientCounts !== undefined) countTxn(asked.context.clientCounts, request, ops);
    const keys = ops.flatMap((op) => (op.kind === 'kv' ? [op.key] : []));
    if (isReadOnly(own.command)) {
      if (authority !== 'source') return authority === undefined ? mixedTxn(ops, routings) : own;
      if (this.#isReadAtGateway(asked, { rules, authority, reader })) return undefined;
      const pass = (): ProxiedRequest | Reply =>
        this.#translated(asked, own.command, (now) => source.pass(now, rules)) ?? source.pass(asked, rules);
      const passed = pass();
      if (passed.kind !== 'proxied' || isStale(asked)) return passed;
      const routingsNow = (): readonly KeyRouting[] => ops.map((op) => this.#routingOfOp(op));
      return whileSourceDecides(passed, {
        ...this.#stepCheck(asked, keys, () => joinRoutings(routingsNow()).rules),
        here: () => {
          const side = joinRoutings(routingsNow()).authority;
          if (side === 'source') return undefined;
          if (side === undefined) return Promise.resolve(ownReply(mixedTxn(ops, routingsNow())));
          return ownReplyOf(asked, this.#context.gateway);
        },
        again: isRepeatable(asked) ? () => proxiedReplyOf(pass()) : undefined,
        clock: this.#context.gateway.clock,
      });
    }
    const changesCatalog = ops.some(({ kind }) => kind !== 'kv');
    const pause = [
      ...keys.map((key) => pauses.pauseOf('kv', key)),
      ...(changesCatalog ? [pauses.pauseOf('catalog', '')] : []),
    ];
    return writes.admit(asked, {
      pause: pause.find((each) => each !== undefined),
      rules,
      targets: [...changesOf(ops).targets, ...ops.flatMap(catalogTargetsOf)],
      route: () => {
        if (authority === undefined) return mixedTxn(ops, routings);
        if (authority === 'here') return this.#decideAtGateway(own);
        if (!changesCatalog) return this.#writeAtConsul(asked, rules, changesOf(ops), own);
        const write = (now: RoutedRequest): RouteResult | ProxiedRequest =>
          this.#writeAtConsul(now, rules, changesOf(ops));
        return this.#announcingCatalog(this.#translated(asked, own.command, write) ?? write(asked), ops);
      },
    });
  }

  /** A write of keys that Consul owns. `own`: what this gateway's route makes of it. */
  #writeAtConsul(
    asked: RoutedRequest,
    rules: readonly PhaseRule[],
    { targets, deletes }: { readonly targets: readonly WriteTarget[]; readonly deletes: boolean },
    own?: RouteResult,
  ): RouteResult | ProxiedRequest {
    // A deletion has no index, so replication may bring one from `mirror` when `dual` has begun.
    if (deletes && rules.some(({ phase }) => phase === 'mirror')) this.#noteUnindexed(targets);
    const guarded = this.#inLockDelay(asked) ?? this.#writeGuarded(asked, rules, own);
    if (guarded !== undefined) return guarded;
    if (rules.some(({ phase }) => isDual(phase))) this.#noteUnindexed(targets);
    return this.#parts.source.pass(asked);
  }

  /** Sends a transaction with Consul's indexes in place of a gateway's. Undefined: it has none of those. */
  #translated(
    asked: RoutedRequest,
    command: Command,
    send: (asked: RoutedRequest) => RouteResult | ProxiedRequest,
  ): ProxiedRequest | undefined {
    const reply = this.#indexes
      .translate(asked.request, command)
      ?.then((request) => proxiedReplyOf(send({ ...asked, request })));
    return reply && { kind: 'proxied', reply, cancel: () => undefined };
  }

  /** Consul serves the catalog for some seconds after a transaction has changed it. Its nodes are read again meanwhile. */
  #announcingCatalog(
    written: RouteResult | ProxiedRequest,
    ops: readonly TxnOp[],
  ): RouteResult | ProxiedRequest {
    const startedMs = this.#context.gateway.clock.monoMs();
    const announced = async <R extends Reply | ProxiedReply>(pending: Promise<R>): Promise<R> => {
      const { status, body } = await pending;
      // A refusal may mean that the copy is outdated. The client would then read the same index again.
      const isOutdated =
        status === 409 &&
        (typeof body === 'string' || Buffer.isBuffer(body)) &&
        body.includes('index is stale');
      if (status === 200 || isOutdated) void relayTxn(this.#context, ops, status === 200, startedMs);
      if (status === 200) await this.#parts.peers.announce(undefined);
      return pending;
    };
    if (written.kind === 'proxied') return { ...written, reply: announced(written.reply) };
    return written.kind === 'deferred' ? { ...written, reply: announced(written.reply) } : written;
  }

  /** Keeps a write that is only forwarded from counting as one that bypassed the gateways. */
  #noteUnindexed(targets: readonly WriteTarget[]): void {
    this.#parts.dual?.ownWrites.noteUnindexed(targets, this.#context.proxy?.highWater ?? 0);
  }

  /** A default read waits for a step that this gateway has missed. The monitor of a lock must get its refusal at once. */
  #stepCheck(asked: RoutedRequest, keys: readonly string[], rules: () => readonly PhaseRule[]): StepCheck {
    const { pauses, dual } = this.#parts;
    const { gateway, phases } = this.#context;
    const missedStep = async (): Promise<Reply | undefined> => dual?.missedStep(rules().filter(isGuarded));
    const afterStep = async (refusal: Reply | undefined): Promise<Reply | undefined> => {
      if (refusal === undefined || isConsistent(asked) || !rules().some(isGuarded)) return refusal;
      const { promise, resolve } = Promise.withResolvers<void>();
      await inTime(gateway.clock, gateway.groupWaits().ownerWaitMs, promise).finally(
        phases.onChange(resolve),
      );
      return missedStep();
    };
    return {
      pause: () => keys.map((key) => pauses.pauseOf('kv', key)).find((each) => each !== undefined),
      missedStep: () => missedStep().then(afterStep),
    };
  }

  /** The refusal of a write that takes a lock during a lock-delay that began at the gateways, before a rollback. */
  #inLockDelay(asked: RoutedRequest): Reply | undefined {
    const own = this.#lockDelays.isAnyRunning ? serveLocally(asked) : undefined;
    if (own?.kind !== 'write') return undefined;
    const refusal = this.#lockDelays.refusal(own.command);
    return refusal && own.reply(refusal);
  }

  /**
   * Whether this gateway both refuses a transaction and owns its keys. Other invalid transactions go to Consul, which returns its
   * own error.
   */
  #isRefusedByGateway({ request, context }: RoutedRequest): boolean {
    const decoded = decodeTxn(request.body, context.limits);
    if (!decoded.ok || decoded.value.length === 0) return false;
    return joinRoutings(decoded.value.map((op) => this.#routingOfOp(op))).authority !== 'source';
  }

  #routingOfRead(request: ApiRequest): KeyRouting {
    const { phases } = this.#context;
    return isListing(request) ? routingBelow(phases, request.rest) : routingOfKey(phases, request.rest);
  }

  #routingOfOp(op: TxnOp): KeyRouting {
    const { phases } = this.#context;
    if (op.kind === 'kv') {
      const isTree = op.verb === 'get-tree' || op.verb === 'delete-tree';
      return isTree ? routingBelow(phases, op.key) : routingOfKey(phases, op.key);
    }
    if (!isTrial(this.#context) && isOfGatewayNode(op, this.#context.gateway))
      return { rules: [], authority: 'here', reader: 'here' };
    const { catalog } = phases;
    if (catalog !== undefined) {
      return { rules: [], authority: authorityOf(catalog.phase), reader: readerOf(catalog.phase) };
    }
    const side = this.#parts.source.ownsAny ? 'source' : 'here';
    return { rules: [], authority: side, reader: side };
  }

  /**
   * Whether this gateway serves a read by its own route. Until the cutover it is like a follower of Consul, and serves only stale
   * reads. A stale blocking query with Consul's index stays at Consul, since it would return at once at this gateway.
   */
  #isReadAtGateway(asked: RoutedRequest, { rules, reader, authority }: KeyRouting): boolean {
    if (authority !== 'source') return authority === 'here';
    const { copy } = this.#parts;
    if (reader !== 'here' || !isStale(asked) || !hasKnownPermissions(asked.request)) return false;
    return (
      copy.servesStale(rules, asked.options.maxStaleMs) && !(hasConsulIndex(asked) && copy.isConsulReachable)
    );
  }

  /** A list of which each side owns some keys. */
  #list(asked: RoutedRequest): DeferredReply | Reply {
    const merged = this.#merged;
    if (merged === undefined) return noSource(`the list below ${JSON.stringify(asked.request.rest)}`);
    const gone = new AbortController();
    const reply = merged
      .afterWait(asked, gone.signal)
      .then((now) => this.#checkedList(merged, now, gone.signal, isRepeatable(asked)));
    return { kind: 'deferred', reply, cancel: () => gone.abort() };
  }

  /** After a cutover, a rollback or a slow check a list is read again. Unless it is stale, it counts only if Consul still owned its part. */
  async #checkedList(
    merged: MergedLists,
    asked: RoutedRequest,
    signal: AbortSignal,
    mayRepeat: boolean,
  ): Promise<Reply> {
    const { request, context, options } = asked;
    const { clock } = this.#context.gateway;
    const denial = refusalOf(request.caller);
    if (denial !== undefined) return denial;
    const rules = (): readonly PhaseRule[] => this.rulesOfRead(request);
    const terms = (): string =>
      rules()
        .map(({ term }) => term)
        .join();
    const before = terms();
    const fresh = await context.freshness.beforeRead(keysRead(request), options);
    if (fresh.kind === 'not-fresh') return failure(500, fresh.text);
    const end = this.#parts.underWay.begin(rules());
    const reply = await merged.list(asked, fresh, signal).finally(end);
    if (!showsState(reply)) return reply;
    const { refusal, wasSlow = false } = isStale(asked)
      ? {}
      : await checkStep(this.#stepCheck(asked, [request.rest], rules), clock);
    const isOld = terms() !== before || (mayRepeat && wasSlow);
    const instead = isOld ? this.#checkedList(merged, asked, signal, false) : refusal;
    if (instead !== undefined) reply.stored?.release();
    return instead ?? reply;
  }

  /**
   * A write at Consul that checks the term keys of its rules; in the phases that are dual it is made at the gateways, too.
   * Undefined: it is only forwarded. `own`: what this gateway's route makes of it.
   */
  #writeGuarded(
    asked: RoutedRequest,
    rules: readonly PhaseRule[],
    own?: RouteResult,
  ): DeferredReply | undefined {
    const { dual } = this.#parts;
    const { request } = asked;
    const guarded = rules.filter(isGuarded);
    if (dual === undefined || guarded.length === 0 || isGatewayKey(request.rest)) return undefined;
    const parsed = own ?? serveLocally(asked);
    // A request that this gateway cannot parse is forwarded unchanged. If Consul accepts it, replication finds the write.
    if (parsed.kind !== 'write') return undefined;
    const reply = rules.some(({ phase }) => isDual(phase))
      ? this.#writeDual(dual, asked, parsed.command, rules)
      : dual.writeAtConsul(request, parsed.command, guarded);
    return reply && { kind: 'deferred', reply };
  }

  /** Undefined: the command is no write of keys. */
  #writeDual(
    dual: DualWriter,
    asked: RoutedRequest,
    command: Command,
    rules: readonly PhaseRule[],
  ): Promise<Reply> | undefined {
    return (
      this.#indexes.translate(asked.request, command)?.then((request) => {
        const parsed = serveLocally({ ...asked, request });
        return must(dual.write(request, parsed.kind === 'write' ? parsed.command : command, rules));
      }) ?? dual.write(asked.request, command, rules)
    );
  }

  /** A write that the gateways own. It may take a lock with a session that only Consul has yet. */
  #decideAtGateway(own: RouteResult): RouteResult {
    const { sessions } = this.#parts;
    const { gateway } = this.#context;
    if (own.kind !== 'write') return own;
    const locks = wantedLocks(own.command);
    const missing = locks.filter(
      ({ session }) => sessions && getSession(gateway.view, session) === undefined,
    );
    const inDoubt = locks.filter((lock) => this.#afterCutover.isInDoubt(lock));
    if (missing.length + inDoubt.length === 0) return own;
    const write = async (): Promise<Reply> => {
      await Promise.allSettled(missing.map(async ({ session }) => sessions?.adopt(session)));
      const checks = await Promise.all(inDoubt.map((lock) => this.#afterCutover.check(lock)));
      const found = (kind: LockCheck['kind']): WantedLock[] =>
        inDoubt.filter((_, i) => checks[i]?.kind === kind);
      const refusal = delayRefusal(own.command, found('delayed')) ?? heldRefusal(own.command, found('held'));
      const unknown = checks.find((check) => check.kind === 'unknown');
      if (refusal === undefined && unknown !== undefined) return failure(500, unknown.text);
      return own.reply(refusal ?? (await gateway.propose(own.command)));
    };
    return { kind: 'deferred', reply: write() };
  }
}

/** Whether a read is of a kind that Consul does not have: a part of a list, or a stream of changes. */
function needsOneSide(request: ApiRequest): boolean {
  return isListing(request) && ['limit', 'after', 'at', 'stream'].some((name) => request.query.has(name));
}

async function proxiedReplyOf(result: RouteResult | ProxiedRequest): Promise<ProxiedReply> {
  if (result.kind === 'proxied') return result.reply;
  if (result.kind === 'deferred') return ownReply(await result.reply);
  return ownReply(result.kind === 'reply' ? result : failure(500, `unexpected result ${result.kind}`));
}

function notYet(prefix: string): string {
  return (
    `keys below ${JSON.stringify(prefix)} are still owned by Consul, which has neither limit nor stream: read the ` +
    'whole list, and wait for changes of it with index'
  );
}

function catalogTargetsOf(op: TxnOp): readonly WriteTarget[] {
  if (op.kind === 'kv') return [];
  if (op.kind === 'unknown') return [catalogTarget()];
  return [catalogTarget((op.kind === 'node' ? op.node : op.kind === 'service' ? op.service : op.check).node)];
}
