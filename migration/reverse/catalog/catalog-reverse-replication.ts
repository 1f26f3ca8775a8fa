// Reverse replication of the catalog.
//
// Promise: until `final`, clients that still use Consul find the services that are registered at the gateways.
//
// Mechanism: each round works out what Consul should have of the nodes that changed
// (../rules/wanted-nodes.ts, node-reverse-replication.ts, query-reverse-replication.ts), and
// source-entries.ts sends what differs. A registration that Consul refuses is repeated later, and blocks no other
// (refusals.ts).
//
// Invariant: `toldThrough` passes a deregistration only once Consul has received it. Its tombstone is kept until then.

import { errorText } from '../../../src/kernel/error-text.ts';
import { gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { nameAtConsul } from '../../consul/rules/gateway-nodes.ts';
import { isAttachedNode } from '../../../src/state/catalog/attached-nodes.ts';
import { catalogKey } from '../../../src/state/catalog/key.ts';
import { isGatewayVersion } from '../../../src/state/catalog/own-node-version.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { topic } from '../../../src/state/topics.ts';
import type { Row } from '../../../src/state/store.ts';
import type { MigrationPart, ConsulContext } from '../../ports/parts.ts';
import { decodeInSlices } from '../../consul/read/decode-in-slices.ts';
import { decodeObjects, stringOf } from '../../consul/read/decode.ts';
import { isFleetNode } from '../rules/own-name.ts';
import { gatewayNode } from '../rules/wanted-nodes.ts';
import { NodeReverseReplication } from './node-reverse-replication.ts';
import { QueryReverseReplication } from './query-reverse-replication.ts';
import { someAtOnce } from '../../ports/some-at-once.ts';
import { describeAnswer, SourceEntries } from './source-entries.ts';
import { Task } from '../../../src/kernel/task.ts';
import { until } from '../../../src/kernel/clock.ts';
import { firstProblem, type Cause } from '../../ports/problem.ts';

/** Changes that come close together are sent together. The value is an estimate. */
const settleMs = 200;
/** The gateways' nodes and a hundred others are read at Consul this often, to find what Consul has lost. */
const verifyMs = 60_000;
/** The node of a gateway that this fleet has never heard of stays at Consul for this long. The value is an estimate. */
const unknownNodeMs = 10 * 60_000;
const retryMs = 2000;
/** The retry interval while a step waits for the export. */
const waitedRetryMs = 100;

const exportedTopics = [topic.services, topic.checks, topic.nodes, topic.preparedQueries];
const nodeTopic = topic.node('');

export interface ExportOptions {
  /** Whether a row of the catalog was written at the gateways, and is not a copy of Consul's entry. */
  readonly isOwnedByGateways: (row: Row) => boolean;
}

export interface CatalogReverseReplication extends MigrationPart {
  /** How far Consul is behind. Undefined: another gateway does the export. */
  state(): ExportState | undefined;
  /**
   * Resolves once Consul was told of everything that this gateway knows now; to false where that takes longer than `waitMs`.
   * What Consul refuses is in `state().problem`. `isCompared`: every exported node is read at Consul first.
   */
  drained(waitMs: number, isCompared?: boolean): Promise<boolean>;
  /** Sends what has changed without the usual delay, for a client that waits. It does not wait for a Consul that fails or lags. */
  sendNow(waitMs: number): Promise<void>;
  /** Consul has received every deregistration below this index. */
  readonly toldThrough: number;
}

export interface ExportState {
  /** 0: Consul has everything. */
  readonly pending: number;
  readonly lagMs: number;
  /** Why Consul lacks something, with the registrations that it refuses. */
  readonly problem: string | undefined;
  readonly cause?: Cause;
}

/**
 * Registers at Consul what its clients must see of the fleet: the services of gateways and light agents until `final`, and
 * after the catalog's cutover every change. The copier does it for all, since its replica has everything. A gateway or light agent
 * that fails is shown as critical.
 */
export function openCatalogReverseReplication(
  context: ConsulContext,
  options: ExportOptions,
): CatalogReverseReplication {
  return new LiveCatalogReverseReplication(context, options);
}

class LiveCatalogReverseReplication implements CatalogReverseReplication {
  readonly #context: ConsulContext;
  readonly #options: ExportOptions;
  readonly #stops: (() => void)[] = [];
  readonly #entries: SourceEntries;
  readonly #queries: QueryReverseReplication;
  readonly #nodes: NodeReverseReplication;
  /** Nothing but light agents and external nodes has changed since the last round, so the next one needs no list of Consul's nodes. */
  #onlyNodes = false;
  readonly #task: Task;
  /** When the next round begins. */
  #dueMs = Infinity;
  /** The present round leaves work for another one. */
  #again = false;
  /** For each step that waits in `drained`, the first round that counts for it. */
  readonly #awaited = new Set<{ readonly round: number }>();
  #stopped = false;
  #verifiedMs = -Infinity;
  /** The next round compares every exported node. */
  #comparesAll = true;
  /** The step of the last cutover in which a round ran. */
  #cutoverStep: number | undefined;
  /** Nodes of gateways at Consul that are no members of the fleet. */
  #missedSinceMs: ReadonlyMap<string, number> = new Map();
  #problem: string | undefined;
  /** Since when Consul may lack a change that the next round sends, and one that the present round sends. */
  #behindMs: number | undefined;
  #sendingMs: number | undefined;
  /** How many rounds have begun, and when the last one did. */
  #rounds = 0;
  #begunMs = 0;
  /** The last round that has ended, and the last one that a client waits for. */
  #ended = 0;
  #hurried = 0;
  /** The last round after which Consul had everything. */
  #complete = 0;
  toldThrough = 0;

  constructor(context: ConsulContext, options: ExportOptions) {
    this.#context = context;
    this.#options = options;
    this.#task = new Task(context.gateway.clock, { round: () => this.#roundIfDue(), retryMs });
    this.#entries = new SourceEntries(context, context.consul);
    this.#queries = new QueryReverseReplication(context, this.#entries);
    this.#nodes = new NodeReverseReplication(context, this.#entries);
    context.gateway.metrics.gauge('catalog.exported', () => this.#entries.size);
  }

  start(): void {
    const { gateway, phases, copier } = this.#context;
    const behind = (): void => {
      this.#behindMs ??= gateway.clock.monoMs();
      this.#soon();
    };
    const changed = (): void => {
      this.#onlyNodes = false;
      behind();
    };
    this.#stops.push(
      gateway.onCommit((touched) => {
        if (!exportedTopics.some((each) => touched.has(each))) return;
        // A gateway that becomes the copier starts with all nodes.
        if (!copier.isThisGateway) return;
        const isCutOver = phases.catalog?.phase === 'cutover';
        if (isCutOver && touched.has(topic.preparedQueries)) changed();
        const members = new Set(gateway.gateways().map(({ nodeName }) => nodeName.toLowerCase()));
        for (const each of touched) {
          if (!each.startsWith(nodeTopic)) continue;
          const name = each.slice(nodeTopic.length);
          const row = gateway.view.get(Kind.node, name);
          const isOwn =
            members.has(name) || this.#nodes.wasHost(name) || (row !== undefined && isGatewayVersion(row));
          if (!isOwn && !isCutOver) continue;
          this.#nodes.noteChange(name);
          if (isOwn && !isAttachedNode(gateway.view, name)) changed();
          else behind();
        }
      }),
      gateway.onGatewaysChanged(changed),
      phases.onChange(changed),
      copier.onChange(() => {
        this.#forget();
        changed();
      }),
    );
    changed();
    this.#task.start();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    for (const stop of this.#stops.splice(0)) stop();
    await this.#task.stop();
  }

  state(): ExportState | undefined {
    const { copier, gateway } = this.#context;
    if (!copier.isThisGateway) return undefined;
    const sinceMs = this.#sendingMs ?? this.#behindMs;
    const lagMs = sinceMs === undefined ? 0 : gateway.clock.monoMs() - sinceMs;
    const pending =
      (sinceMs === undefined ? 0 : Math.max(1, this.#nodes.pending)) + this.#entries.refusals.size;
    const { problem, size } = this.#entries.refusals;
    return {
      pending,
      lagMs,
      ...firstProblem(
        [this.#problem, { kind: 'other', names: 'catalog' }],
        [problem, { kind: 'refused', names: 'catalog', count: size }],
      ),
    };
  }

  status(): object {
    return {
      entries: this.#entries.size,
      sent: this.#entries.sent,
      problem: this.#problem ?? null,
      refused: this.#entries.refusals.list,
    };
  }

  async drained(waitMs: number, isCompared = false): Promise<boolean> {
    const { gateway, copier } = this.#context;
    const isExporting = (): boolean => copier.isThisGateway && !this.#stopped;
    // A round that is under way may have read the catalog before this call, so only the next round counts.
    const awaited = { round: this.#rounds + 1 };
    this.#entries.refusals.tryAgain();
    this.#comparesAll ||= isCompared;
    this.#awaited.add(awaited);
    this.#soon(0);
    await until(gateway.clock, () => this.#complete >= awaited.round || !isExporting(), waitMs);
    this.#awaited.delete(awaited);
    return this.#complete >= awaited.round;
  }

  async sendNow(waitMs: number): Promise<void> {
    const { clock } = this.#context.gateway;
    const isStuck = this.#ended < this.#rounds && clock.monoMs() - this.#begunMs > waitMs;
    if (this.#problem !== undefined || isStuck) return;
    const round = this.#rounds + (this.#behindMs === undefined ? 0 : 1);
    this.#hurried = round;
    if (round > this.#rounds) this.#soon(0);
    await until(clock, () => this.#ended >= round, waitMs);
    if (this.#hurried === round) this.#hurried = 0;
  }

  #soon(ms = settleMs): void {
    this.#again = true;
    // Later changes do not postpone a round that is already scheduled.
    const dueMs = this.#context.gateway.clock.monoMs() + ms;
    if (this.#dueMs <= dueMs) return;
    this.#dueMs = dueMs;
    this.#task.wake();
  }

  async #roundIfDue(): Promise<number> {
    const { gateway } = this.#context;
    if (gateway.clock.monoMs() >= this.#dueMs) {
      this.#again = false;
      await this.#round();
      this.#dueMs = gateway.clock.monoMs() + this.#pauseMs();
    }
    return Math.max(1, this.#dueMs - gateway.clock.monoMs());
  }

  /** The time from the end of a round to the next one. */
  #pauseMs(): number {
    if ([...this.#awaited].some(({ round }) => round > this.#complete))
      return this.#problem === undefined ? 0 : waitedRetryMs;
    if (this.#again) return this.#hurried > this.#ended ? 0 : settleMs;
    if (this.#problem !== undefined) return retryMs;
    return Math.min(
      verifyMs,
      Math.max(settleMs, Math.min(this.#entries.refusals.dueInMs, this.#nodes.dueInMs)),
    );
  }

  /** Another copier may register something else meanwhile. */
  #forget(): void {
    this.#entries.forget();
    this.#queries.verify();
    this.#nodes.forget();
    this.#comparesAll = true;
  }

  async #round(): Promise<void> {
    const { copier, phases } = this.#context;
    const phase = phases.catalog?.phase;
    if (!copier.isThisGateway || phase === 'final') {
      this.#forget();
      this.#behindMs = undefined;
      return;
    }
    if (copier.isProvisional === true) {
      // Just after a restart, a gateway's view of the members is outdated. Exporting a critical check from that view would end
      // sessions.
      this.#again = true;
      return;
    }
    if (phase === 'cutover') {
      const step = phases.catalog?.step;
      // Between two cutovers clients have written at Consul, so what Consul acknowledged in the first one may no longer hold.
      if (step !== this.#cutoverStep) this.#nodes.forgetExternal();
      this.#comparesAll ||= step !== this.#cutoverStep;
      this.#cutoverStep = step;
    }
    const before = this.#behindMs;
    const highestIndex = this.#context.gateway.view.highestIndex();
    this.#rounds += 1;
    this.#begunMs = this.#context.gateway.clock.monoMs();
    const round = this.#rounds;
    try {
      [this.#behindMs, this.#sendingMs] = [undefined, before];
      await this.#entries.round(() => this.#reconcile(phase));
      if (this.#nodes.hasBacklog) {
        this.#again = true;
        this.#behindMs = before ?? this.#behindMs;
      } else {
        this.#complete = round;
        if (!this.#entries.refusals.hasRemovals) this.toldThrough = highestIndex;
      }
      this.#problem = undefined;
    } catch (error) {
      const why = errorText(error);
      if (this.#problem !== why) {
        this.#context.gateway.log.warn({ why }, 'services of gateways cannot be registered at Consul');
      }
      this.#problem = why;
      this.#onlyNodes = false;
      this.#behindMs = before ?? this.#behindMs;
    }
    this.#sendingMs = undefined;
    this.#ended = round;
  }

  /** `phase`: undefined while the catalog has no rule. Light agents are exported even then, or a swap would lose the host. */
  async #reconcile(phase: Phase | undefined): Promise<void> {
    const { gateway, identity, consul } = this.#context;
    const isChanged = phase === 'cutover' ? this.#options.isOwnedByGateways : undefined;
    // The write pause of a rollback is no time for the regular comparison.
    const isDue =
      this.#comparesAll ||
      (this.#awaited.size === 0 && gateway.clock.monoMs() - this.#verifiedMs >= verifyMs);
    const isShort = this.#onlyNodes && !isDue && this.#entries.refusals.size === 0;
    if (!isShort || isChanged !== undefined) {
      const cluster = await identity.check(consul.reader);
      if (cluster.kind === 'other') throw new Error(cluster.why);
    }
    if (isShort) return this.#nodes.round(isChanged);
    this.#onlyNodes = true;
    const named = await this.#gatewayNodesAtConsul();
    const isThere = new Set(named.map((name) => name.toLowerCase()));
    if (isDue) {
      this.#queries.verify();
      this.#verifiedMs = gateway.clock.monoMs();
      this.#nodes.compareSome(isThere);
      const isAll = this.#comparesAll;
      this.#comparesAll = false;
      if (isAll) await this.#nodes.compareAll(isChanged);
    }
    await this.#nodes.round(isChanged);
    // A node stays while its gateway is a member, even without services: removing it would end its sessions.
    const own = (phase === undefined ? [] : gateway.gateways())
      .flatMap((member) => gatewayNode(gateway.view, member) ?? [])
      .filter(({ name, services }) => services.size > 0 || isThere.has(name.toLowerCase()));
    await someAtOnce(own, async (wanted) => {
      if (isDue) await this.#entries.compare(wanted);
      await this.#entries.replaceNode(wanted);
    });
    const wantedNames = new Set(own.map(({ name }) => name.toLowerCase()));
    const isWanted = (name: string): boolean => {
      const host = hostOf(name);
      return (
        wantedNames.has(name.toLowerCase()) ||
        (isAttachedNode(gateway.view, host) && nameAtConsul(gateway.view, host) === name)
      );
    };
    await this.#removeGone(named.filter((name) => !isWanted(name)));
    if (isChanged !== undefined) await this.#queries.round(isChanged);
  }

  /**
   * Removing a node ends its sessions. A gateway that has not joined yet sees no other member, and takes itself for the copier.
   * So a node goes at once only where the catalog says that its gateway is gone.
   */
  async #removeGone(names: readonly string[]): Promise<void> {
    const { gateway } = this.#context;
    const nowMs = gateway.clock.monoMs();
    this.#missedSinceMs = new Map(names.map((name) => [name, this.#missedSinceMs.get(name) ?? nowMs]));
    for (const [name, sinceMs] of this.#missedSinceMs) {
      const host = hostOf(name);
      const row = gateway.view.get(Kind.node, catalogKey(host));
      const isGone =
        row === undefined ? nowMs - sinceMs >= unknownNodeMs : row.value === null || !isGatewayVersion(row);
      const isRenamed =
        isAttachedNode(gateway.view, host) ||
        (name === host && gateway.gateways().some(({ nodeName, alive }) => alive && nodeName === host));
      if (!isGone && !isRenamed) continue;
      await (name === host ? this.#entries.removeOwnName(name) : this.#entries.removeNode(name));
    }
  }

  /** The nodes at Consul that gateways have registered, including those of gateways that are gone. */
  async #gatewayNodesAtConsul(): Promise<readonly string[]> {
    const answer = await this.#context.consul.ask({
      method: 'GET',
      path: '/v1/catalog/nodes?consistent&node-meta=external-node:true',
    });
    if (answer.kind !== 'answer' || answer.status !== 200) throw new Error(describeAnswer(answer));
    const nodes = await decodeInSlices(answer.body, decodeObjects);
    if (!nodes.ok) throw new Error(`Consul's list of nodes cannot be read: ${nodes.error}`);
    return nodes.value.filter(isFleetNode).map((node) => stringOf(node, 'Node'));
  }
}

/** The gateway or light agent for which a node was registered at Consul. No new host gets a name that begins with the prefix. */
function hostOf(name: string): string {
  return name.startsWith(gatewayNodePrefix) ? name.slice(gatewayNodePrefix.length) : name;
}
