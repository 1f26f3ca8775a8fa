import { attachedFlags } from '../../src/kernel/last-release.ts';
import { must } from '../../src/kernel/assert.ts';
import { inTime, type Clock } from '../../src/kernel/clock.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import { Slots } from '../../src/kernel/slots.ts';
import {
  attachedHealth,
  attachProblem,
  highestGeneration,
  rowsOfNode,
  type AttachedNodeCommand,
} from '../../src/state/catalog/attached-nodes.ts';
import { checkValue, getNodeById, nodeValue } from '../../src/state/catalog/catalog.ts';
import type { Coordinate } from '../../src/state/catalog/coordinates.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import type { CommandOutcome, Propose } from '../../src/state/command.ts';
import type { Row, RowView } from '../../src/state/store.ts';
import type { NodeValue } from '../../src/state/values.ts';
import type { RunnerPorts } from '../checks/runner-ports.ts';
import type { UserEvent } from '../events/user-event.ts';
import {
  admittedEntries,
  withCheckStates,
  writeProblem,
  type Admitted,
  type Resolve,
} from './admitted-entries.ts';
import {
  answerMsMax,
  heartbeatMs,
  type Answer,
  type AttachRequest,
  type HeartbeatRequest,
  type HostState,
  type LeaveRequest,
  type Peers,
} from './protocol.ts';
import { lacksEntries, registrable } from './registrable.ts';
import { RecentEvents } from './recent-events.ts';
import { failedHealth } from './stranded-hosts.ts';
import { massFailureMsMax, SilentHosts } from './silent-hosts.ts';
import type { Fitness } from './fitness.ts';
import type { HostKeys } from './host-keys.ts';
import { isSecretOf, publishedEntries, secretDigest } from './host-secret.ts';
import { generationOf } from '../../src/state/catalog/own-node-version.ts';
import {
  displacement,
  isSameHost,
  lastChange,
  publishing,
  retaggedServices,
  tokenProblem,
  type Attachment,
} from './attachment.ts';
import type { DisplacedHost } from './displaced-host.ts';
import { changedState, withKeptOutputs } from './received-state.ts';

export interface AttachmentsOptions {
  readonly view: RowView;
  readonly propose: Propose;
  /** As `RegionWait.untilOwnLogArrives`. */
  readonly untilInRegion: () => Promise<unknown> | undefined;
  /** Whether this gateway logged a row. */
  readonly isOwn: (row: Row) => boolean;
  readonly resolve: Resolve;
  readonly datacenter: string;
  /** Why this gateway takes no agents now; undefined if it does. */
  readonly problem: () => string | undefined;
  /** This gateway's, which its hosts borrow. Undefined: coordinates are disabled. */
  readonly coordinate: () => Coordinate | undefined;
  readonly eventsAtSource: () => boolean;
  /** See `Answer`. If omitted: it never is. */
  readonly isConsulOff?: () => boolean;
  /**
   * During a migration: whether a host that attaches for the first time gets its own name at Consul; undefined if that
   * is not known yet. If omitted: none does.
   */
  readonly claimName?: (node: NodeValue) => Promise<boolean | undefined>;
  readonly peers: (isHostListener?: boolean) => Peers;
  /** If omitted: there is no listener for hosts. */
  readonly hostKeys?: HostKeys | undefined;
  /** See `SilentHosts`. */
  readonly massFailureShare: number;
  /** An id that nobody can guess. */
  readonly newId: () => string;
  readonly ports: Pick<RunnerPorts, 'monoMs' | 'setTimer'>;
  readonly fleetMs: () => number;
  readonly log: Logger;
}

/** A host could otherwise use up the generations of its name with one request. */
const generationStepMax = 2 ** 20;
const generationMax = 2 ** 30;

/** What is left of an agent's patience for the round trip. */
const roundTripMs = 600;
const lookMs = 200;

/** This many attachments are written at once: enough to share commits, and too few to delay the writes of clients. */
const attachingMax = 128;
const queueMsMax = answerMsMax / 2;

/** A host with its secret waits this long for its token to be resolved. */
const resolveMsMax = 500;

const busy: Answer = {
  kind: 'refused',
  problem: 'too many agents are attaching at once; this one tries again',
};
const nameUnknown: Answer = {
  kind: 'refused',
  problem: "Consul has not told in time whether this host's name is free; the agent tries again",
};
const detached: Answer = { kind: 'detached' };
const ifChanged = (before: Peers, now: Peers): Peers =>
  JSON.stringify(before) === JSON.stringify(now) ? before : now;
const unchanged = { blocked: [], isPending: false } as const;

/** The light agents that are attached to this gateway. It writes their nodes, and fails those that fall silent. */
export class Attachments {
  readonly #options: AttachmentsOptions;
  readonly #byId = new Map<string, Attachment>();
  readonly #byNode = new Map<string, Attachment>();
  readonly #silent: SilentHosts;
  readonly #attachSlots = new Slots(attachingMax);
  readonly #events = new RecentEvents();

  readonly #fitness: Fitness;
  /** The hosts whose failure is being written. */
  readonly #failing = new Set<string>();
  /** The hosts whose attachment is being written. That commit must not make them look left behind. */
  readonly #attaching = new Set<string>();
  #peers: Peers;
  #listenerPeers: Peers;

  constructor(options: AttachmentsOptions, fitness: Fitness, silenceMs: () => number) {
    this.#options = options;
    this.#fitness = fitness;
    this.#peers = options.peers();
    this.#listenerPeers = options.peers(true);
    this.#silent = new SilentHosts(options.massFailureShare, silenceMs);
  }

  get size(): number {
    return this.#byId.size;
  }

  /** See `SilentHosts`. */
  get inMassFailure(): number {
    return this.#silent.inMassFailure;
  }

  /** The nodes of the agents that have `verify_outgoing` and use plain HTTP. */
  get violatingTls(): readonly string[] {
    return [...this.#byId.values()].flatMap(({ violatesTls, entries }) =>
      violatesTls ? entries.node.node : [],
    );
  }

  get region(): string {
    return this.#peers.region;
  }

  /** The hosts that may not be in their nearest region yet, or are far from this gateway. */
  get displaced(): readonly DisplacedHost[] {
    const regions = 1 + (this.#peers.others?.length ?? 0);
    return [...this.#byId.values()].flatMap((each) => displacement(each, this.region, regions) ?? []);
  }

  /**
   * Whether the files of any host name a gateway of this region. One is enough, since running hosts keep the seeds of their start.
   * Undefined: no host has told.
   */
  get hasHomeSeed(): boolean | undefined {
    const told = [...this.#byId.values()].flatMap(({ hasHomeSeed }) => hasHomeSeed ?? []);
    return told.length === 0 ? undefined : told.includes(true);
  }

  /**
   * When a gateway fails, all of its hosts come at once. They queue, and one whose agent would give up before the response is
   * refused without any work. Otherwise the gateway could spend all of its time on requests that nobody waits for.
   */
  async attach(request: AttachRequest, isHostListener = false): Promise<Answer> {
    const { ports } = this.#options;
    const lateMs = ports.monoMs() + queueMsMax;
    const answer = must(
      await this.#attachSlots.run(async () =>
        ports.monoMs() > lateMs ? busy : this.#attach(request, isHostListener),
      ),
    );
    if (answer === busy || answer.kind === 'attached') this.#silent.attaching();
    return answer;
  }

  async #attach(request: AttachRequest, isHostListener: boolean): Promise<Answer> {
    const { datacenter, generation, token, missedMs, violatesTls = false } = request;
    const { view, resolve, ports, newId, coordinate } = this.#options;
    const state = withKeptOutputs(view, request.state);
    const { node } = state.node;
    const eventsSent = this.#events.positionAt(ports.monoMs() - Math.min(missedMs, this.#memberForMs(node)));
    const problem =
      this.#options.problem() ??
      (isHostListener ? this.#options.hostKeys?.problem(request) : undefined) ??
      (datacenter === this.#options.datacenter
        ? undefined
        : `this gateway is in datacenter ${JSON.stringify(this.#options.datacenter)}, the agent in ` +
          `${JSON.stringify(datacenter)}: correct datacenter or grapevine.gateways`);
    if (problem !== undefined) return { kind: 'refused', problem };
    const hasSecret = (): boolean => isSecretOf(view, node, request.secret);
    const resolving = Promise.resolve(resolve(token));
    const after: Clock['after'] = (ms, run) => this.#options.ports.setTimer(ms, run);
    const resolution = await (hasSecret() ? inTime({ after }, resolveMsMax, resolving) : resolving);
    // The secret may have been ended meanwhile.
    const isProved = hasSecret();
    const why =
      resolution === undefined
        ? 'the permissions of the token are not known yet'
        : tokenProblem(writeProblem(resolution, [['node', node]]));
    const isPending = resolution === undefined || resolution.kind === 'unavailable';
    const kept = why !== undefined && isProved ? publishedEntries(view, node) : undefined;
    if (why !== undefined && (kept === undefined || !isSameHost(state, kept)))
      return { kind: 'refused', problem: why };
    const next = (): number => highestGeneration(rowsOfNode(view, node)) + 1;
    if (generation > Math.min(next() + generationStepMax, generationMax))
      return { kind: 'generation', next: next() };
    const admitted: Admitted =
      kept === undefined || why === undefined
        ? await admittedEntries(view, state, resolve)
        : { entries: withCheckStates(kept, state), blocked: [{ what: 'node', id: node, why }], isPending };
    const { entries } = admitted;
    const secret = isProved || request.secret === undefined ? request.secret : newId();
    const reconnect = request.reconnect && {
      ms: request.reconnect.ms,
      region: request.reconnect.region ?? this.#peers.region,
    };
    const hasOwnName = request.keepsNode !== true && (await this.#hasOwnName(entries.node));
    if (hasOwnName === undefined) return nameUnknown;
    const standing = {
      reconnect,
      home: request.home || this.#peers.region,
      keepsNode: request.keepsNode === true,
      hasOwnName,
      digest: secret && secretDigest(secret),
      tokenProblem: isPending ? undefined : why,
      isBySecret: kept !== undefined,
    };
    const sameId = getNodeById(view, state.node.id);
    const borrowed = coordinate();
    const key = catalogKey(node);
    this.#attaching.add(key);
    const outcome = await this.#propose({
      ...publishing('attach', generation, entries, standing),
      ...(borrowed && { coordinate: borrowed }),
    });
    this.#attaching.delete(key);
    if (outcome.kind === 'refused') {
      return outcome.status === 409
        ? { kind: 'generation', next: next() }
        : { kind: 'refused', problem: outcome.message };
    }
    const attachment = {
      id: newId(),
      key,
      generation,
      token,
      violatesTls,
      isHostListener,
      state,
      entries,
      received: 0,
      isComparing: false,
      isIncomplete: false,
      isCheckingToken: false,
      ...standing,
      eventsSent,
      heardMs: [ports.monoMs(), ports.monoMs()] as const,
    };
    this.#drop(this.#byNode.get(key));
    this.#byId.set(attachment.id, attachment);
    this.#byNode.set(key, attachment);
    this.#silent.heard(key);
    // Writes of the previous gateway may have been merged in the same commit.
    this.#compare(attachment);
    if (sameId !== undefined && sameId.key !== key) void this.#removeOldName(nodeValue(sameId).node, request);
    return { ...this.#answer(attachment, admitted), secret, ...attachedFlags };
  }

  /** Decided once, since another name at Consul would end the host's sessions at Consul. */
  async #hasOwnName(node: NodeValue): Promise<boolean | undefined> {
    const { view, claimName } = this.#options;
    const health = attachedHealth(view, node.node);
    if (health !== undefined) return checkValue(health).hasOwnName === true;
    return attachProblem(view, node) === undefined && claimName !== undefined && claimName(node);
  }

  /** Removes the critical node of a host that was renamed. Its id is no proof, so it needs that node's secret or `node:write`. */
  async #removeOldName(node: string, { secret, token }: AttachRequest): Promise<void> {
    const { view, resolve } = this.#options;
    const generation = highestGeneration(rowsOfNode(view, node));
    if (attachedHealth(view, node) === undefined) return;
    if (isSecretOf(view, node, secret) || writeProblem(await resolve(token), [['node', node]]) === undefined)
      await this.#propose({ kind: 'attached-node', op: 'remove', node, generation });
  }

  /** Ends the secret of a live host, and with it the attachment, at whichever gateway. With a valid token the host attaches again. */
  async revoke(node: string): Promise<void> {
    const health = attachedHealth(this.#options.view, node);
    if (health === undefined) return;
    const { secretDigest: digest, ...rest } = checkValue(health);
    if (digest === undefined) return;
    this.#drop(this.#byNode.get(catalogKey(node)));
    await this.#propose({
      kind: 'attached-node',
      op: 'fail',
      generation: generationOf(health),
      health: rest,
    });
  }

  isAttached(key: string): boolean {
    return this.#byNode.has(key);
  }

  /** Whether the host's agent runs now. One heartbeat is no proof: it may have waited in a socket while this gateway stalled. */
  hears(node: string): boolean {
    const [earlierMs = -Infinity] = this.#byNode.get(catalogKey(node))?.heardMs ?? [];
    return this.#options.ports.monoMs() - earlierMs < 2.5 * heartbeatMs;
  }

  /** Whether this is the id of a present attachment. */
  has(id: string): boolean {
    return this.#byId.has(id);
  }

  /** Undefined: there is no such attachment. */
  nodeOf(id: string): string | undefined {
    return this.#byId.get(id)?.entries.node.node;
  }

  /** Finds a deleted or narrowed token before the host needs it. */
  async #checkToken(attachment: Attachment): Promise<void> {
    if (attachment.isCheckingToken) return;
    attachment.isCheckingToken = true;
    const { token } = attachment;
    const refusal = await this.#nodeRefusal(attachment).finally(() => (attachment.isCheckingToken = false));
    if (token !== attachment.token) return;
    const why = refusal?.blocked[0]?.why;
    if (refusal?.isPending === true || why === attachment.tokenProblem || !this.#byId.has(attachment.id))
      return;
    attachment.tokenProblem = why;
    this.#compare(attachment);
  }

  /** How long ago a host first attached; 0 for a new host. Events from before that are not replayed to it. */
  #memberForMs(node: string): number {
    const health = attachedHealth(this.#options.view, node);
    return health === undefined ? 0 : Math.max(0, this.#options.fleetMs() - health.born / 1000);
  }

  /** Needs only the id, so that trouble with ACLs fails no host. A state is confirmed in time, or reported as pending. */
  heartbeat(request: HeartbeatRequest): Answer | Promise<Answer> {
    const { id, token, changes } = request;
    const attachment = this.#byId.get(id);
    if (attachment === undefined) return detached;
    const { view } = this.#options;
    const state = changes && changedState(attachment.state, withKeptOutputs(view, changes));
    if (changes !== undefined && state === undefined) return detached;
    if (state !== undefined && !isSameHost(state, attachment.entries)) return detached;
    this.#silent.heard(attachment.key);
    attachment.heardMs = [attachment.heardMs[1], this.#options.ports.monoMs()];
    attachment.regions = request.regions;
    // A full core makes every host seem far.
    if (!this.#fitness.hasFullCore) attachment.roundTripMs = request.roundTripMs;
    attachment.hasHomeSeed = request.hasHomeSeed;
    void this.#checkToken(attachment);
    // A token that was refused, or could not be resolved, may be accepted by now.
    if (attachment.isIncomplete) this.#compare(attachment);
    if (state === undefined) return this.#answer(attachment, unchanged);
    const { ports } = this.#options;
    const startMs = ports.monoMs();
    return new Promise<Omit<Admitted, 'entries'>>((resolve, reject) => {
      const dueMs = startMs + answerMsMax - roundTripMs;
      // The agent cannot move while it waits, so it hears at once that this gateway is hindered.
      const look = (): void => {
        if (ports.monoMs() >= dueMs || this.#fitness.hindrance !== undefined)
          resolve({ blocked: [], isPending: true });
        else cancel = ports.setTimer(lookMs, look);
      };
      let cancel = ports.setTimer(lookMs, look);
      void this.#update(attachment, state, token)
        .then(resolve, reject)
        .finally(() => cancel());
    }).then((result) =>
      this.#byId.has(id)
        ? { ...this.#answer(attachment, result), tookMs: ports.monoMs() - startMs }
        : detached,
    );
  }

  /** A host without a token could not register again. So when it is only stopped, it keeps its node and its secret. */
  async leave({ id, isExplicit = false }: LeaveRequest): Promise<boolean> {
    const attachment = this.#byId.get(id);
    if (attachment === undefined) return false;
    const removes = isExplicit || (await this.#nodeRefusal(attachment)) === undefined;
    if (!this.#byId.has(id)) return false;
    this.#drop(attachment);
    const { key: node, generation } = attachment;
    const health = attachedHealth(this.#options.view, node);
    if (removes) await this.#propose({ kind: 'attached-node', op: 'remove', node, generation });
    else if (health !== undefined)
      await this.#propose({ kind: 'attached-node', op: 'fail', generation, health: failedHealth(health) });
    return removes;
  }

  /** Makes all agents attach elsewhere at their next heartbeat. */
  detachAll(): void {
    this.#byId.clear();
    this.#byNode.clear();
  }

  addEvent(event: UserEvent): void {
    this.#events.add(event, this.#options.ports.monoMs());
  }

  /** To be called after each commit that changed rows of a node, and at the start for the node of each light agent. */
  nodeChanged(key: string): void {
    const attachment = this.#byNode.get(key);
    if (attachment !== undefined) return this.#compare(attachment);
    if (this.#attaching.has(key)) return;
    const health = attachedHealth(this.#options.view, key);
    if (health !== undefined && !this.#options.isOwn(health)) this.#silent.arrived(key);
    const isOurs =
      health !== undefined && this.#options.isOwn(health) && checkValue(health).status !== 'critical';
    return isOurs ? this.#silent.expect(key) : this.#silent.forget(key);
  }

  /** To be called every `tickMs`. */
  tick(): void {
    const { view, ports, log } = this.#options;
    const wasMassFailure = this.inMassFailure > 0;
    this.#peers = ifChanged(this.#peers, this.#options.peers());
    this.#listenerPeers = ifChanged(this.#listenerPeers, this.#options.peers(true));
    for (const key of this.#silent.tick(ports.monoMs(), this.#fitness.isCutOff, this.#fitness.hasFullCore)) {
      if (this.#failing.has(key)) continue;
      this.#drop(this.#byNode.get(key));
      const health = attachedHealth(view, key);
      if (health === undefined) {
        this.#silent.forget(key);
        continue;
      }
      log.warn({ node: checkValue(health).node }, 'A light agent sends no heartbeats: its node is critical');
      this.#failing.add(key);
      // The host is forgotten only once the catalog shows it as critical, so a refused write is repeated.
      void this.#propose({ kind: 'attached-node', op: 'fail', health: failedHealth(health) }).then(() => {
        this.#failing.delete(key);
        this.nodeChanged(key);
      });
    }
    if (wasMassFailure === this.inMassFailure > 0) return;
    if (wasMassFailure) return log.info({}, 'The mass failure of light agents is over');
    log.error(
      { silent: this.inMassFailure, attached: this.size },
      `Many light agents fell silent at once, while this gateway's core is full. Their nodes keep their last ` +
        `state for up to ${massFailureMsMax / 60_000} minutes`,
    );
  }

  /** Undefined: the host may change its node, by the offered token or by the token that it had. */
  async #nodeRefusal(
    attachment: Attachment,
    offered = attachment.token,
  ): Promise<Omit<Admitted, 'entries'> | undefined> {
    const { node } = attachment.entries.node;
    let refusal: Omit<Admitted, 'entries'> | undefined;
    for (const token of new Set([offered, attachment.token])) {
      const resolution = await this.#options.resolve(token);
      const why = tokenProblem(writeProblem(resolution, [['node', node]]));
      if (why === undefined) {
        attachment.token = token;
        attachment.isBySecret = false;
        return undefined;
      }
      refusal ??= {
        blocked: [{ what: 'node', id: node, why }],
        isPending: resolution.kind === 'unavailable',
      };
    }
    return refusal;
  }

  async #update(attachment: Attachment, state: HostState, token: string | undefined): Promise<Admitted> {
    const { view, resolve } = this.#options;
    attachment.state = state;
    const sequence = (attachment.received += 1);
    const refusal = await this.#nodeRefusal(attachment, token);
    const admitted = refusal
      ? { ...refusal, entries: withCheckStates(attachment.entries, state) }
      : await admittedEntries(view, state, resolve, attachment.entries);
    if (sequence !== attachment.received || !this.#byId.has(attachment.id)) return admitted;
    const retagged = retaggedServices(attachment.entries, admitted.entries);
    attachment.entries = admitted.entries;
    if (refusal === undefined) attachment.tokenProblem = undefined;
    await this.#publish(attachment, retagged);
    await this.#options.untilInRegion();
    return admitted;
  }

  /** The previous gateway's writes may still be arriving, and clients may write the node's rows too. */
  #compare(attachment: Attachment): void {
    if (attachment.isComparing) return;
    attachment.isComparing = true;
    const changes = (): number => lastChange(this.#options.view, attachment.key);
    const before = changes();
    void this.#publish(attachment, []).then(() => {
      attachment.isComparing = false;
      if (this.#byId.has(attachment.id) && changes() !== before) this.#compare(attachment);
    });
  }

  /** Gives the attachment up if a later one has written to the node, or if the node of a host without a token was removed. */
  async #publish(attachment: Attachment, retagged: readonly string[]): Promise<void> {
    const { view, resolve } = this.#options;
    const additions = lacksEntries(view, attachment.entries)
      ? await registrable(view, attachment.state, resolve)
      : { services: [], checks: [] };
    const { generation, entries, key, id } = attachment;
    if (!this.#byId.has(id)) return;
    const outcome = await this.#propose({
      ...publishing('update', generation, entries, attachment),
      retagged,
      additions,
    });
    attachment.isIncomplete = lacksEntries(view, attachment.entries);
    if (outcome.kind === 'catalog' || !this.#byId.has(id)) return;
    this.#drop(attachment);
    this.nodeChanged(key);
  }

  #drop(attachment: Attachment | undefined): void {
    if (attachment === undefined) return;
    this.#byId.delete(attachment.id);
    this.#byNode.delete(attachment.key);
  }

  #answer(
    attachment: Attachment,
    { blocked, isPending }: Omit<Admitted, 'entries'>,
  ): Extract<Answer, { kind: 'attached' }> {
    const events = this.#events.from(attachment.eventsSent);
    attachment.eventsSent = this.#events.end;
    const eventsAtSource = this.#options.eventsAtSource();
    const known = attachment.isHostListener ? this.#listenerPeers : this.#peers;
    const peers = attachment.peersSent === known ? undefined : known;
    attachment.peersSent = known;
    const hostKeys = attachment.isHostListener ? this.#options.hostKeys : undefined;
    const version = hostKeys?.version;
    const keyProofs =
      attachment.keysSent === version ? undefined : hostKeys?.proofsFor(attachment.entries.node.node);
    attachment.keysSent = version;
    const news = {
      keyProofs,
      peers,
      hindrance: this.#fitness.hindrance,
      ...(this.#fitness.isMerelySlow && { isMerelySlow: true as const }),
      tokenProblem: attachment.tokenProblem,
      ...(attachment.keepsNode && this.#options.isConsulOff?.() === true && { isConsulOff: true as const }),
    };
    return { kind: 'attached', id: attachment.id, blocked, isPending, events, eventsAtSource, ...news };
  }

  #propose(command: AttachedNodeCommand): Promise<CommandOutcome> {
    return new Promise((resolve) => this.#options.propose(command, resolve));
  }
}
