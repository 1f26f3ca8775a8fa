import type { ProxiedReply, ProxiedRequest } from '../../compat/http/interceptor.ts';
import { decodeTxn } from '../../compat/routes/txn/decode.ts';
import {
  failure,
  type ApiRequest,
  type DeferredReply,
  type Reply,
  type RouteResult,
} from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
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
  isTree as isTreeTarget,
  keyTarget,
  pathOf,
  treeTarget,
  type WriteTarget,
} from '../consul/rules/write-target.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { hasKnownRights, type Routed, isConsistent } from './routed-request.ts';
import { relayTxn } from './catalog-relay.ts';
import { missedStepAfterPause, showsState, whileSourceDecides, type StepCheck } from './consistent-read.ts';
import { ConsulIndexes } from './consul-indexes.ts';
import { isOfGatewayNode } from './gateway-node-requests.ts';
import type { DoubtedReads } from './doubted-reads.ts';
import type { GroupPeers } from './group-peers.ts';
import { joinRoutings, routingBelow, routingOfKey, type KeyRouting } from './key-routing.ts';
import { LentLockDelays } from '../locks/lent-lock-delays.ts';
import { delayRefusal, wantedLocks } from '../locks/lock-refusal.ts';
import { LocksAfterCutover } from '../locks/locks-after-cutover.ts';
import { MergedLists } from './merged-lists.ts';
import { mixedTree, mixedTxn } from './mixed-authority.ts';
import { noSource, ownReplyOf, replyOf } from './replies.ts';
import type { SourcePass } from './source-pass.ts';
import type { RequestsUnderWay } from './under-way.ts';
import type { WriteAdmission } from './write-admission.ts';
import type { WritePauses } from './write-pauses.ts';
import { isListing, keysRead } from '../../compat/routes/kv/kv.ts';
import type { NewerAtConsul } from './newer-at-consul.ts';
import { refusalOf } from '../../compat/acl/rights.ts';

export interface KeyRouterParts {
  readonly pauses: Pick<WritePauses, 'pauseOf'>;
  /** Undefined: this gateway has no `migration.source`. */
  readonly dual: DualWriter | undefined;
  readonly sessions: Pick<SessionStrategy, 'adopt'> | undefined;
  readonly peers: GroupPeers;
  readonly doubted: DoubtedReads;
  readonly newerAtConsul: NewerAtConsul;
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
    const isCopyInDoubt = (asked: RoutedRequest): boolean =>
      parts.newerAtConsul(keysRead(asked.request), asked) !== 'no';
    this.#merged = context.proxy && new MergedLists(context, context.proxy, isCopyInDoubt);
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
    if (routing.reader === undefined) return this.#list(asked);
    const { source } = this.#parts;
    if (this.#isReadHere(asked, routing)) {
      if (routing.authority === 'here' || this.#parts.newerAtConsul(keysRead(request), asked) === 'no')
        return undefined;
      const forward = (): ProxiedRequest | DeferredReply | Reply =>
        routing.authority === undefined ? this.#list(asked) : source.passUnobserved(asked, routing.rules);
      return this.#parts.doubted.route({ asked, rules: routing.rules, forward });
    }
    if (routing.authority === undefined) return this.#list(asked);
    const isHere = (): boolean => this.#isReadHere(asked, this.#routingOfRead(request));
    const passed = source.pass(asked, routing.rules, isHere);
    if (passed.kind !== 'proxied' || !isConsistent(asked)) return passed;
    return whileSourceDecides(passed, {
      ...this.#stepCheck([request.rest], () => this.rulesOfRead(request)),
      here: () => (isHere() ? source.answerAfterWait(asked) : undefined),
    });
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
        if (authority === 'here') return this.#decideHere(serveLocally(asked));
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
      if (isOverLimit || this.#isRefusedHere(asked)) return own;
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
      const newer = this.#parts.newerAtConsul(own.scopes ?? [], asked);
      const pass = (): ProxiedRequest | Reply =>
        this.#translated(asked, own.command, (now) => source.pass(now, rules)) ?? source.pass(asked, rules);
      if (reader === 'here' && !isConsistent(asked) && hasKnownRights(request) && newer !== 'yes')
        return newer === 'no' ? undefined : this.#parts.doubted.route({ asked, rules, forward: pass });
      const passed = pass();
      if (passed.kind !== 'proxied' || !isConsistent(asked)) return passed;
      const routingsNow = (): readonly KeyRouting[] => ops.map((op) => this.#routingOfOp(op));
      return whileSourceDecides(passed, {
        ...this.#stepCheck(keys, () => joinRoutings(routingsNow()).rules),
        here: () => {
          const side = joinRoutings(routingsNow()).authority;
          if (side === 'source') return undefined;
          if (side === undefined) return Promise.resolve(ownReply(mixedTxn(ops, routingsNow())));
          return ownReplyOf(asked, this.#context.gateway);
        },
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
        if (authority === 'here') return this.#decideHere(own);
        if (!changesCatalog) return this.#writeAtConsul(asked, rules, changesOf(ops), own);
        const write = (now: RoutedRequest): RouteResult | ProxiedRequest =>
          this.#writeAtConsul(now, rules, changesOf(ops));
        return this.#announcingCatalog(this.#translated(asked, own.command, write) ?? write(asked), ops);
      },
    });
  }

  /** The other live servers of this server's groups, among which a load balancer may choose. */
  otherServers(): readonly string[] {
    return this.#parts.peers.names();
  }

  /** Serves a request about a probe's key as a client's is served in `local-reads`, also while that phase is still to come. */
  async probe(asked: RoutedRequest): Promise<Reply> {
    const { dual, source } = this.#parts;
    const { gateway, phases } = this.#context;
    const key = asked.request.rest;
    const rule = phases.ofKey(key);
    if (dual === undefined) return noSource(key);
    if (rule === undefined || authorityOf(rule.phase) === 'here')
      return failure(409, `Consul is not authoritative for ${key}`);
    const own = serveLocally(asked);
    if (own.kind === 'write')
      return must(this.#writeDual(dual, asked, own.command, [{ ...rule, phase: 'local-reads' }]));
    if (this.#parts.newerAtConsul(keysRead(asked.request), asked) === 'no')
      return replyOf(await ownReplyOf(asked, gateway));
    const passed = source.pass(asked);
    return passed.kind === 'reply' ? passed : replyOf(await passed.reply);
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
    const reply = this.#indexes.translate(asked.request, command)?.then(async (request) => {
      const sent = send({ ...asked, request });
      if (sent.kind === 'proxied') return sent.reply;
      if (sent.kind === 'deferred') return ownReply(await sent.reply);
      return ownReply(sent.kind === 'reply' ? sent : failure(500, `unexpected result ${sent.kind}`));
    });
    return reply && { kind: 'proxied', reply, cancel: () => undefined };
  }

  /** Consul serves the catalog for some seconds after a transaction has changed it. Its nodes are read again meanwhile. */
  #announcingCatalog(
    written: RouteResult | ProxiedRequest,
    ops: readonly TxnOp[],
  ): RouteResult | ProxiedRequest {
    const announced = async <R extends Reply | ProxiedReply>(pending: Promise<R>): Promise<R> => {
      const { status, body } = await pending;
      // A refusal may mean that the copy is outdated. The client would then read the same index again.
      const isStale =
        status === 409 &&
        (typeof body === 'string' || Buffer.isBuffer(body)) &&
        body.includes('index is stale');
      if (status === 200 || isStale) void relayTxn(this.#context, ops, status === 200);
      if (status === 200) await this.#parts.peers.announceCatalog(undefined);
      return pending;
    };
    if (written.kind === 'proxied') return { ...written, reply: announced(written.reply) };
    return written.kind === 'deferred' ? { ...written, reply: announced(written.reply) } : written;
  }

  /** Keeps a write that is only forwarded from counting as one that bypassed the gateways. */
  #noteUnindexed(targets: readonly WriteTarget[]): void {
    this.#parts.dual?.ownWrites.noteUnindexed(targets, this.#context.proxy?.highWater ?? 0);
  }

  #stepCheck(keys: readonly string[], rules: () => readonly PhaseRule[]): StepCheck {
    const { pauses, dual } = this.#parts;
    return {
      pause: () => keys.map((key) => pauses.pauseOf('kv', key)).find((each) => each !== undefined),
      missedStep: async () => dual?.missedStep(rules().filter(isGuarded)),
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
  #isRefusedHere({ request, context }: RoutedRequest): boolean {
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
    const side = this.#parts.source.decidesAny ? 'source' : 'here';
    return { rules: [], authority: side, reader: side };
  }

  /** Whether this gateway answers a read by its own route. */
  #isReadHere(asked: RoutedRequest, { reader, authority }: KeyRouting): boolean {
    if (reader !== 'here') return false;
    if (authority === 'here') return true;
    if (isConsistent(asked) || !hasKnownRights(asked.request)) return false;
    return this.#parts.newerAtConsul(keysRead(asked.request), asked) !== 'yes';
  }

  /** A list of which each side answers for some keys. */
  #list(asked: RoutedRequest): DeferredReply | Reply {
    const merged = this.#merged;
    if (merged === undefined) return noSource(`the list below ${JSON.stringify(asked.request.rest)}`);
    const gone = new AbortController();
    const reply = merged
      .afterWait(asked, gone.signal)
      .then((now) => this.#checkedList(merged, now, gone.signal));
    return { kind: 'deferred', reply, cancel: () => gone.abort() };
  }

  /** After a cutover or rollback a list is read again. A consistent one counts only if Consul still owned its part. */
  async #checkedList(merged: MergedLists, asked: RoutedRequest, signal: AbortSignal): Promise<Reply> {
    const { request, context, options } = asked;
    const denial = refusalOf(request.caller);
    if (denial !== undefined) return denial;
    const rules = (): readonly PhaseRule[] => this.rulesOfRead(request);
    const terms = (): string =>
      rules()
        .map(({ term }) => term)
        .join();
    const before = terms();
    const isAllConsuls =
      this.#routingOfRead(request).authority === 'source' &&
      this.#parts.newerAtConsul(keysRead(request), asked) !== 'no';
    const fresh = isAllConsuls ? undefined : await context.freshness.beforeRead(keysRead(request), options);
    if (fresh?.kind === 'not-fresh') return failure(500, fresh.text);
    const end = this.#parts.underWay.begin(rules());
    const reply = await merged.list(asked, fresh, signal).finally(end);
    if (!showsState(reply)) return reply;
    const refusal = isConsistent(asked)
      ? await missedStepAfterPause(this.#stepCheck([request.rest], rules))
      : undefined;
    const instead = terms() === before ? refusal : this.#checkedList(merged, asked, signal);
    if (instead !== undefined) reply.stored?.release();
    return instead ?? reply;
  }

  /**
   * A write at Consul that checks the term keys of its rules; in the phases that are dual it is made here, too.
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
      : dual.writeThere(request, parsed.command, guarded);
    return reply && { kind: 'deferred', reply };
  }

  /** Undefined: the command is no write of keys. */
  #writeDual(
    dual: DualWriter,
    asked: RoutedRequest,
    command: Command,
    rules: readonly PhaseRule[],
  ): Promise<Reply> | undefined {
    const written =
      this.#indexes.translate(asked.request, command)?.then((request) => {
        const parsed = serveLocally({ ...asked, request });
        return must(dual.write(request, parsed.kind === 'write' ? parsed.command : command, rules));
      }) ?? dual.write(asked.request, command, rules);
    if (!rules.some(({ phase }) => readerOf(phase) === 'here')) return written;
    return written?.then(async (reply) => {
      const targets = reply.status === 200 ? targetsOf(command) : [];
      const isStored = !targets.some((target) => dual.isUnstored(pathOf(target), isTreeTarget(target)));
      // Also after `false`: the client reads the key next, and must find the version that made its condition fail.
      if (targets.length > 0) await this.#parts.peers.announce(targets, isStored);
      return reply;
    });
  }

  /** A write that this fleet decides. It may take a lock with a session that only Consul has yet. */
  #decideHere(own: RouteResult): RouteResult {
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
      const isDelayed = await Promise.all(inDoubt.map((lock) => this.#afterCutover.isDelayed(lock)));
      const refusal = delayRefusal(
        own.command,
        inDoubt.filter((_, i) => isDelayed[i]),
      );
      return own.reply(refusal ?? (await gateway.propose(own.command)));
    };
    return { kind: 'deferred', reply: write() };
  }
}

/** Whether a read is of a kind that Consul does not have: a part of a list, or a stream of changes. */
function needsOneSide(request: ApiRequest): boolean {
  return isListing(request) && ['limit', 'after', 'at', 'stream'].some((name) => request.query.has(name));
}

function targetsOf(command: Command): readonly WriteTarget[] {
  if (command.kind === 'kv-put' || command.kind === 'kv-delete') return [keyTarget(command.key)];
  if (command.kind === 'kv-delete-tree') return [treeTarget(command.prefix)];
  return command.kind === 'txn' ? changesOf(command.ops).targets : [];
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
