import { attachFlags } from '../../src/kernel/last-release.ts';
import { backoffMs } from '../../src/kernel/backoff.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import type { RunnerPorts } from '../checks/runner-ports.ts';
import {
  answerMsMax,
  heartbeatMs,
  gatewayWaitMs,
  type Answer,
  type AttachRequest,
  type Blocked,
  type HeartbeatRequest,
  type HostState,
  type LeaveRequest,
  type SentEvent,
} from './protocol.ts';
import { GatewayChoice, type Choice, type Ready, type Trouble } from './gateway-choice.ts';
import type { GatewayList } from './gateway-list.ts';
import { Patience } from './patience.ts';
import { SentState } from './sent-state.ts';
import { ResponseCounts, type ResponseSink } from '../wire/response-counts.ts';

/** The requests of the protocol. Each resolves within `msMax`, or else `answerMsMax`. */
export interface GatewayCalls {
  readiness(gateway: string, msMax: number): Promise<Ready | Trouble>;
  /** Opens the connections that a move from `present` to this gateway needs. Resolves also if that fails. */
  prepare(gateway: string, present: string, msMax: number): Promise<void>;
  attach(gateway: string, request: AttachRequest, msMax: number): Promise<Answer | Trouble>;
  heartbeat(gateway: string, request: HeartbeatRequest, msMax: number): Promise<Answer | Trouble>;
  /** Resolves with whether the node was removed. */
  leave(gateway: string, request: LeaveRequest): Promise<boolean>;
}

/** Requests go to another gateway. Undefined stands for a time in which none responds. */
export interface Move {
  readonly from: string | undefined;
  readonly to: string | undefined;
  /** Undefined: nothing was wrong with the gateway. */
  readonly fault: 'silent' | 'hindered' | undefined;
}

export interface GatewayLinkOptions {
  readonly gateways: GatewayList;
  /** See `AttachRequest.keyProofs`. Those of a gateway are kept over restarts. */
  readonly keyProofs?: { get(): readonly string[]; set(proofs: readonly string[]): void };
  /** See `AttachRequest.secret`. It is kept over restarts. */
  readonly secret?: { get(): string | undefined; set(secret: string): void };
  readonly datacenter: string;
  readonly calls: GatewayCalls;
  readonly state: () => HostState;
  readonly token: () => string;
  /** See `AttachRequest`. */
  readonly violatesTls?: boolean;
  readonly reconnect?: AttachRequest['reconnect'];
  /** If omitted: the host cannot keep a node at Consul. */
  readonly keptNode?: { readonly isKept: boolean; onConsulOff(): void };
  /** The generation that was used last. A gateway that is cut off may not know it, so it is kept on disk before its use. */
  readonly generation: { get(): number; set(generation: number): void };
  /** An event may come again after a move. */
  readonly onEvent: (event: SentEvent) => void;
  readonly onMoved?: (move: Move) => void;
  readonly ports: RunnerPorts;
  readonly log: Logger;
}

export type Publication =
  | { readonly kind: 'published'; readonly gateway: string; readonly blocked: readonly Blocked[] }
  | { readonly kind: 'failed'; readonly problem: string };

type Attached = Extract<Answer, { kind: 'attached' }>;
type Waiter = (publication: Publication) => void;

/** A gateway that restarts expects its hosts within 10 s. */
const retries = { firstMs: 100, ceilingMs: 3000 };
/** An agent looks for a nearer or emptier gateway after one to two times this. A move wakes the watchers of its services. */
const rechooseMs = 60_000;
/** The same once all gateways were sound and none was better. Each look costs every gateway a TLS handshake. */
const settledMs = 600_000;
/** The first look for a region that is not measured yet comes after this time, which doubles up to `rechooseMs`. */
const newRegionMs = 500;
/** The same for a host that has taken refuge in another region, and looks whether its home can serve again. */
const returnMs = 10_000;
/** A host tells its distance from its gateway after this many heartbeats. */
const beatsToMeasure = 5;
/** The pauses between searches for a refuge while no gateway is sound. */
const searches = { firstMs: 400, ceilingMs: 8000 };

const blockedChanges = {
  node: 'Node info update',
  service: 'Service registration',
  check: 'Check registration',
};

const stopped: Publication = { kind: 'failed', problem: 'the agent is stopping' };

/** A light agent's side of the protocol: it attaches to the nearest gateway, publishes the host's node there, and moves on. */
export class GatewayLink {
  readonly #options: GatewayLinkOptions;
  readonly #choice: GatewayChoice;
  readonly #patience = new Patience();
  readonly #state = new SentState();
  readonly #unsent = new ResponseCounts();
  /** What was forwarded is counted by the gateway. */
  readonly #ownResponses: ResponseSink = {
    add: (each) => {
      if (each.by === 'gateway') this.#unsent.add({ ...each, by: 'agent' });
    },
  };
  /** It outlasts the attachment, because clients fail while there is none. */
  #countsResponses = false;
  #rechooseAtMs = Infinity;
  /** Looks for a better gateway since the list of gateways has last changed. */
  #looks = 0;
  #gateway: string | undefined;
  /** The gateway to move to. `isEscape`: the present one cannot serve. */
  #next: { readonly gateway: string | undefined; readonly isEscape: boolean } | undefined;
  #isSearching = false;
  /** Set during an attempt to attach, unless the one before has failed. */
  #choosing: Promise<unknown> | undefined;
  #attached: Attached | undefined;
  #problem: string | undefined;
  #blocked: readonly Blocked[] = [];
  #isChanged = false;
  /** They wait for the next request, and for the one under way. */
  #waiting: Waiter[] = [];
  #sent: Waiter[] = [];
  #eventsUpToMs: number;
  #wake = (): void => undefined;
  #running: Promise<void> | undefined;
  #isStopping = false;
  #servedMs = -Infinity;
  #hasSilentGateway = false;

  constructor(options: GatewayLinkOptions) {
    this.#options = options;
    this.#choice = new GatewayChoice(
      options.gateways,
      (gateway) => options.calls.readiness(gateway, this.#patience.ms),
      options.ports,
    );
    this.#eventsUpToMs = options.ports.monoMs();
  }

  /** Where requests go now; undefined if no gateway responds. */
  get gateway(): string | undefined {
    return this.#gateway;
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** When a gateway that could serve this host last responded to it. */
  get servedMs(): number {
    return this.#servedMs;
  }

  /** The last search has waited in vain for some gateway. A gateway that refuses connections is down, but a silent one may only stall. */
  get hasSilentGateway(): boolean {
    return this.#hasSilentGateway;
  }

  get isAttached(): boolean {
    return this.#attached !== undefined;
  }

  /** Why the last attempt to attach has failed; undefined after a success, and before the first. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** The id of the present attachment. */
  get attachment(): string | undefined {
    return this.#attached?.id;
  }

  /** Why the host's token may no longer write its node. */
  get tokenProblem(): string | undefined {
    return this.#attached?.tokenProblem;
  }

  /** The number of members in the datacenter. Until a gateway has reported it, the agent knows only itself. */
  members = 1;

  /** The host's region, while its gateway is in another one. */
  get distantHome(): string | undefined {
    const { gateways } = this.#options;
    if (this.#gateway === undefined || !gateways.isInOtherRegion(this.#gateway)) return undefined;
    return gateways.regionOf(this.#gateway) === this.#choice.nearerRegion ? undefined : gateways.home;
  }

  get knownGateways(): number {
    return this.#options.gateways.all.length;
  }

  /** Chooses a gateway anew, because the seeds have changed. */
  rechoose(): void {
    this.#next = { gateway: undefined, isEscape: false };
    this.#wake();
  }

  /** As `Interceptor.responses`. */
  get responses(): ResponseSink | undefined {
    return this.#countsResponses ? this.#ownResponses : undefined;
  }

  get eventsAtSource(): boolean {
    return this.#attached?.eventsAtSource ?? false;
  }

  /** The entries that the gateway did not publish. */
  get blocked(): readonly Blocked[] {
    return this.#blocked;
  }

  start(): void {
    this.#running ??= this.#run();
  }

  /** As `gateway`, after an attempt to attach that is under way: a session needs the node. */
  async chosen(): Promise<string | undefined> {
    if (this.#running === undefined && this.#gateway === undefined) {
      await this.#options.gateways.refresh();
      const { gateway, problem } = await this.#choice.nearest(undefined, undefined);
      // Once the link runs, only its own choice counts: heartbeats would not watch any other gateway.
      if (this.#running === undefined && this.#gateway === undefined) {
        this.#gateway = gateway;
        // The first attachment stays with the connections that are opened now.
        if (problem === undefined) this.#next = { gateway, isEscape: false };
      }
    }

    await this.#choosing;
    return this.#gateway;
  }

  /** Sends the host's state. Resolves after the next attempt. */
  published(): Promise<Publication> {
    this.#isChanged = true;
    return this.beat();
  }

  /** As `published`, but does not wait for a gateway during an outage: programs must be able to start then. */
  async changed(): Promise<void> {
    this.#isChanged = true;
    if (this.#running !== undefined && this.#problem === undefined) await this.beat();
  }

  /** Sends a heartbeat now. Resolves with its outcome. */
  beat(): Promise<Publication> {
    if (this.#isStopping) return Promise.resolve(stopped);
    if (this.isAttached) this.#wake();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** With `leaving` the node is removed. Resolves with whether it was. See `LeaveRequest`. */
  async stop(leaving: boolean, isExplicit = false): Promise<boolean> {
    // The gateway may have failed since the last heartbeat. The node can then be removed at the next one.
    if (leaving && this.#running !== undefined && this.#problem === undefined) {
      if ((await this.beat()).kind === 'failed') await this.beat();
    }
    this.#isStopping = true;
    this.#wake();
    if (leaving) await this.#running;
    this.#sent.push(...this.#waiting.splice(0));
    this.#tell(stopped);
    const [gateway, id] = [this.#gateway, this.#attached?.id];
    return (
      leaving &&
      gateway !== undefined &&
      id !== undefined &&
      this.#options.calls.leave(gateway, { id, isExplicit })
    );
  }

  async #run(): Promise<void> {
    const { ports, log } = this.#options;
    let failed: string | undefined;
    for (let failures = 0; !this.#isStopping;) {
      const beganMs = ports.monoMs();
      const attempt = this.#attempt(failed);
      this.#choosing = failures === 0 ? attempt : undefined;
      const { gateway, problem } = await attempt;
      this.#choosing = undefined;
      this.#patience.waited(beganMs, ports.monoMs());
      if (this.#isStopping) return;
      if (problem === undefined) {
        [failures, this.#problem] = [0, undefined];
        log.info({ gateway }, 'Attached to a gateway');
        failed = (await this.#stay(gateway)) ? undefined : gateway;
        if (failed !== undefined) this.#patience.left(ports.monoMs());
        continue;
      }
      if (problem !== this.#problem) log.error({ error: problem }, 'This node is not published');
      [failed, this.#problem] = [gateway, problem];
      this.#sent.push(...this.#waiting.splice(0));
      this.#tell({ kind: 'failed', problem });
      // An attempt that has waited for silent gateways was a pause in itself, and the waiting requests need the first one that is back.
      const areRequestsWaiting = gateway === undefined && ports.monoMs() - this.#servedMs < gatewayWaitMs;
      const spentMs = areRequestsWaiting ? ports.monoMs() - beganMs : 0;
      await this.#sleep(Math.max(0, backoffMs(failures++, retries, ports.random()) - spentMs));
    }
  }

  async #attempt(failed: string | undefined): Promise<Choice> {
    const choice = await this.#choose(failed);
    if (choice.problem !== undefined || this.#isStopping) return choice;
    const problem = await this.#attach(choice.gateway);
    return problem === undefined ? choice : { gateway: choice.gateway, problem };
  }

  /** Without a gateway that takes agents, requests go to one that responds. */
  async #choose(failed: string | undefined): Promise<Choice> {
    const next = this.#next;
    this.#next = undefined;
    const refreshed = this.#options.gateways.refresh();
    if (this.#gateway === undefined && next === undefined) await refreshed;
    const beganMs = this.#options.ports.monoMs();
    const choice = next?.gateway
      ? { gateway: next.gateway }
      : await this.#choice.nearest(this.#gateway, failed);
    // A timer may fire a little early.
    this.#hasSilentGateway = this.#options.ports.monoMs() - beganMs > 0.9 * answerMsMax;
    const from = this.#gateway;
    this.#gateway = choice.gateway;
    const fault = next?.isEscape ? 'hindered' : from === failed ? 'silent' : undefined;
    if (from !== choice.gateway) this.#options.onMoved?.({ from, to: choice.gateway, fault });
    return choice;
  }

  /** Looks for a sound gateway for as long as the present one is hindered. If there is none, the agent stays. */
  async #escape(gateway: string, why: string): Promise<void> {
    const { ports, log } = this.#options;
    const isHindered = (): boolean =>
      this.#gateway === gateway && this.#attached?.hindrance !== undefined && !this.#isStopping;
    this.#isSearching = true;
    log.warn({ gateway, error: why }, 'The gateway cannot serve this host: looking for another');
    const pause = (ms: number): Promise<void> => new Promise((resolve) => ports.setTimer(ms, resolve));
    if (this.#patience.ms > answerMsMax) await pause(this.#patience.ms - answerMsMax);
    for (let tries = 0; isHindered() && this.#next === undefined; tries++) {
      const refuge = await this.#choice.refuge(gateway, this.#attached?.isMerelySlow);
      if (refuge !== undefined && isHindered()) this.#moveTo(refuge, true);
      else await pause(backoffMs(tries, searches, ports.random()));
    }
    this.#isSearching = false;
  }

  /** `ms`: the time for a host that is in its home region. */
  #rechooseAfter(gateway: string, ms: number): void {
    const { ports, gateways } = this.#options;
    const untilHomeMs = gateways.isInOtherRegion(gateway) ? returnMs : ms;
    const isNew = !this.#choice.hasChosenRegion || gateways.isInOtherRegion(gateway);
    const waitMs = isNew ? Math.min(newRegionMs * 2 ** this.#looks, untilHomeMs, rechooseMs) : ms;
    this.#rechooseAtMs = ports.monoMs() + waitMs * (1 + ports.random());
  }

  async #lookForBetter(present: string): Promise<void> {
    const { gateways, calls, log } = this.#options;
    const { home } = gateways;
    this.#rechooseAtMs = Infinity;
    this.#looks += 1;
    const { gateway, isComplete } = await this.#choice.better(present);
    if (gateways.home !== home)
      log.info({ from: home, to: gateways.home }, 'This host moves to a nearer region');
    // Requests wait during a move. On a far or full link, its handshakes would take longer than a DNS client waits.
    if (gateway !== undefined) await calls.prepare(gateway, present, this.#patience.ms);
    if (this.#gateway !== present || !this.isAttached) return;
    this.#rechooseAfter(present, isComplete ? settledMs : rechooseMs);
    if (gateway !== undefined) this.#moveTo(gateway, false);
  }

  #moveTo(gateway: string, isEscape: boolean): void {
    this.#next = { gateway, isEscape };
    this.#wake();
  }

  /** Returns why it has failed. */
  async #attach(gateway: string): Promise<string | undefined> {
    const { calls, datacenter, token, state, generation: kept, reconnect, gateways, ports } = this.#options;
    let answer: Answer | Trouble = { kind: 'generation', next: kept.get() + 1 };
    for (let tries = 0; answer.kind === 'generation' && tries < 3 && !this.#isStopping; tries++) {
      const generation: number = answer.next;
      kept.set(generation);
      const atMs = this.#beginRequest();
      const missedMs = Math.ceil(atMs - this.#eventsUpToMs);
      const request: AttachRequest = {
        datacenter,
        generation,
        token: token(),
        state: this.#state.whole(state()),
        missedMs,
        reconnect: reconnect && { ms: reconnect.ms, region: reconnect.region ?? gateways.home },
        home: gateways.home ?? '',
        secret: this.#options.secret && (this.#options.secret.get() ?? ''),
        keyProofs: this.#options.keyProofs?.get(),
        ...attachFlags,
        violatesTls: this.#options.violatesTls,
        keepsNode: this.#options.keptNode?.isKept,
      };
      answer = await calls.attach(gateway, request, this.#patience.ms);
      if (answer.kind === 'attached') this.#accept(gateway, answer, true, ports.monoMs() - heartbeatMs);
    }
    if (answer.kind === 'attached') return undefined;
    return `${gateway}: ${'problem' in answer ? answer.problem : 'another agent keeps attaching under this node name'}`;
  }

  /** Sends heartbeats and changes until the attachment ends. Returns false if that is the gateway's fault. */
  async #stay(gateway: string): Promise<boolean> {
    const { calls, state, token, gateways, ports, log } = this.#options;
    this.#rechooseAfter(gateway, rechooseMs);
    let [beats, shortestMs] = [0, Infinity];
    for (let sentMs = ports.monoMs(); this.#attached !== undefined;) {
      const { id, isPending, countsResponses = false } = this.#attached;
      this.#countsResponses = countsResponses;
      this.#isChanged ||= this.#state.hasDeferred && !isPending;
      if (!this.#isChanged && this.#waiting.length === 0 && this.#next === undefined)
        await this.#sleep(sentMs + heartbeatMs - ports.monoMs());
      if (this.#isStopping) return true;
      if (this.#next !== undefined) break;
      if (ports.monoMs() >= this.#rechooseAtMs) void this.#lookForBetter(gateway);
      const hasState = this.#isChanged || isPending;
      sentMs = this.#beginRequest();
      const responses = this.#unsent.take();
      const isAtHome = this.#choice.hasChosenRegion && !gateways.isInOtherRegion(gateway);
      const beat = {
        id,
        regions: isAtHome ? gateways.regions.length : 0,
        ...(isAtHome && { hasHomeSeed: gateways.hasHomeSeed }),
        ...(beats >= beatsToMeasure && { roundTripMs: Math.round(shortestMs) }),
        ...(responses.length > 0 && { responses }),
      };
      const answer = await calls.heartbeat(
        gateway,
        hasState ? { ...beat, token: token(), changes: this.#state.changes(state()) } : beat,
        this.#patience.ms,
      );
      this.#patience.waited(sentMs, ports.monoMs());
      if (answer.kind === 'attached') {
        const wayMs = Math.max(0, ports.monoMs() - sentMs - (answer.tookMs ?? 0));
        [beats, shortestMs] = [beats + 1, Math.min(shortestMs, wayMs)];
        this.#accept(gateway, answer, hasState, sentMs - heartbeatMs);
        continue;
      }
      this.#attached = undefined;
      for (const each of responses) this.#unsent.add(each);
      if (answer.kind !== 'trouble') return true;
      log.warn({ gateway, error: answer.problem }, 'The gateway is lost');
      this.#tell({ kind: 'failed', problem: `${gateway}: ${answer.problem}` });
      return false;
    }
    this.#attached = undefined;
    return this.#next?.isEscape !== true;
  }

  /** The request that follows has all changes so far. Returns the time. */
  #beginRequest(): number {
    this.#isChanged = false;
    this.#sent.push(...this.#waiting.splice(0));
    return this.#options.ports.monoMs();
  }

  /** `eventsUpToMs`: events up to then had surely reached this gateway. */
  #accept(gateway: string, answer: Attached, hadState: boolean, eventsUpToMs: number): void {
    const { onEvent, gateways, secret, log } = this.#options;
    const { tokenProblem } = this;
    this.#attached = answer;
    this.members = answer.members ?? this.members;
    if (answer.hindrance === undefined) this.#servedMs = this.#options.ports.monoMs();
    if (answer.secret !== undefined && answer.secret !== secret?.get()) secret?.set(answer.secret);
    if (answer.keyProofs !== undefined) this.#options.keyProofs?.set(answer.keyProofs);
    if (answer.isConsulOff === true) this.#options.keptNode?.onConsulOff();
    if (answer.peers !== undefined) {
      const { home } = gateways;
      gateways.learn(gateway, answer.peers);
      // The host's former home has no gateways any more. Only an attachment tells the gateway of the new one.
      if (home !== undefined && home !== gateways.home && !gateways.isInOtherRegion(gateway))
        this.#moveTo(gateway, false);
      this.#looks = 0;
      this.#rechooseAfter(gateway, rechooseMs);
    }
    if (answer.hindrance !== undefined && !this.#isSearching) void this.#escape(gateway, answer.hindrance);
    if (answer.tokenProblem !== undefined && answer.tokenProblem !== tokenProblem)
      log.warn(
        { error: answer.tokenProblem },
        'This host keeps its node, but can publish only the states of its checks',
      );
    // What was held back can be published now.
    if (answer.tokenProblem === undefined && tokenProblem !== undefined) this.#isChanged = true;
    this.#eventsUpToMs = Math.max(this.#eventsUpToMs, eventsUpToMs);
    for (const event of answer.events) onEvent(event);
    if (hadState) {
      for (const { what, id, why } of answer.blocked) {
        if (this.#blocked.some((known) => known.what === what && known.id === id)) continue;
        log.warn({ [what]: id, error: why }, `${blockedChanges[what]} blocked by ACLs`);
      }
      this.#blocked = answer.blocked;
    }
    const isSlow = answer.isPending && answer.blocked.length === 0;
    this.#tell(
      isSlow
        ? { kind: 'failed', problem: `${gateway}: the change is not written yet, and will be sent again` }
        : { kind: 'published', gateway, blocked: this.#blocked },
    );
  }

  #tell(publication: Publication): void {
    for (const waiter of this.#sent.splice(0)) waiter(publication);
  }

  #sleep(ms: number): Promise<void> {
    if (this.#isStopping) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = this.#options.ports.setTimer(ms, resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
    });
  }
}
