import { backoffMs } from '../../src/kernel/backoff.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import type { RunnerPorts } from '../checks/runner-ports.ts';
import {
  heartbeatMs,
  type Answer,
  type AttachRequest,
  type Blocked,
  type HeartbeatRequest,
  type HostState,
  type SentEvent,
} from './protocol.ts';

/** `responds`: the gateway serves clients, though it takes no agents. */
export interface Trouble {
  readonly kind: 'trouble';
  readonly problem: string;
  readonly responds: boolean;
}

/** The requests of the protocol. Each resolves within `answerMsMax`. */
export interface GatewayCalls {
  /** Undefined: the gateway takes agents. */
  ready(gateway: string): Promise<Trouble | undefined>;
  attach(gateway: string, request: AttachRequest): Promise<Answer | Trouble>;
  heartbeat(gateway: string, request: HeartbeatRequest): Promise<Answer | Trouble>;
  /** Resolves with whether the node was removed. */
  leave(gateway: string, id: string): Promise<boolean>;
}

export interface GatewayLinkOptions {
  readonly gateways: readonly string[];
  readonly datacenter: string;
  readonly calls: GatewayCalls;
  readonly state: () => HostState;
  readonly token: () => string;
  /** See `AttachRequest`. */
  readonly violatesTls?: boolean;
  /** The generation that was used last. A gateway that is cut off may not know it, so it is kept on disk before its use. */
  readonly generation: { get(): number; set(generation: number): void };
  /** An event may come again after a move. */
  readonly onEvent: (event: SentEvent) => void;
  /** Called when requests no longer go to the gateway `from`. */
  readonly onMoved?: (from: string, hasFailed: boolean) => void;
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
/** Gateways whose round trips differ by less than this share the hosts among them. */
const equallyNearMs = 10;
/** The gateway that has just failed is asked this much later than the others. */
const penaltyMs = 500;
/** How often an agent looks for a nearer gateway, and how much nearer that has to be. A move wakes the watchers of its services. */
const rechooseMs = 300_000;
const nearerMs = 50;

const blockedChanges = {
  node: 'Node info update',
  service: 'Service registration',
  check: 'Check registration',
};

const stopped: Publication = { kind: 'failed', problem: 'the agent is stopping' };

/** A light agent's side of the protocol: it attaches to the nearest gateway, publishes the host's node there, and moves on. */
export class GatewayLink {
  readonly #options: GatewayLinkOptions;
  #gateway: string | undefined;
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

  constructor(options: GatewayLinkOptions) {
    this.#options = options;
    this.#eventsUpToMs = options.ports.nowMs();
  }

  /** Where requests go now; undefined if no gateway responds. */
  get gateway(): string | undefined {
    return this.#gateway;
  }

  get isAttached(): boolean {
    return this.#attached !== undefined;
  }

  /** Why the last attempt to attach has failed; undefined after a success, and before the first. */
  get problem(): string | undefined {
    return this.#problem;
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
    if (this.#running === undefined && this.#gateway === undefined) await this.#choose(undefined);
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

  /** With `leaving` the node is removed. Resolves with whether it was. */
  async stop(leaving: boolean): Promise<boolean> {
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
    return leaving && gateway !== undefined && id !== undefined && this.#options.calls.leave(gateway, id);
  }

  async #run(): Promise<void> {
    const { ports, log } = this.#options;
    let failed: string | undefined;
    for (let failures = 0; !this.#isStopping;) {
      const attempt = this.#attempt(failed);
      this.#choosing = failures === 0 ? attempt : undefined;
      const { gateway, problem } = await attempt;
      this.#choosing = undefined;
      if (this.#isStopping) return;
      if (problem === undefined) {
        [failures, this.#problem] = [0, undefined];
        log.info({ gateway }, 'Attached to a gateway');
        failed = (await this.#stay(gateway)) ? undefined : gateway;
        continue;
      }
      if (problem !== this.#problem) log.error({ error: problem }, 'This node is not published');
      [failed, this.#problem] = [gateway, problem];
      this.#sent.push(...this.#waiting.splice(0));
      this.#tell({ kind: 'failed', problem });
      await this.#sleep(backoffMs(failures++, retries, ports.random()));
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
    const choice = await this.#nearest((gateway) => (gateway === failed ? penaltyMs : 0));
    const from = this.#gateway;
    this.#gateway = choice.gateway;
    if (from !== undefined && from !== choice.gateway) this.#options.onMoved?.(from, from === failed);
    return choice;
  }

  /** Asks all gateways at once, so that silent ones cost no time. The first that is ready wins. */
  #nearest(delayMs: (gateway: string) => number): Promise<Choice> {
    const { gateways, calls, ports } = this.#options;
    const troubles = new Map<string, Trouble>();
    return new Promise((resolve) => {
      const ask = async (gateway: string): Promise<void> => {
        const trouble = await calls.ready(gateway);
        if (trouble !== undefined) troubles.set(gateway, trouble);
        if (trouble !== undefined && troubles.size < gateways.length) return;
        for (const cancel of cancels) cancel();
        resolve(trouble === undefined ? { gateway } : this.#withoutReady(troubles));
      };
      const cancels = gateways.map((gateway) => {
        const afterMs = gateways.length === 1 ? 0 : delayMs(gateway) + ports.random() * equallyNearMs;
        return ports.setTimer(afterMs, () => void ask(gateway));
      });
    });
  }

  #withoutReady(troubles: ReadonlyMap<string, Trouble>): Choice {
    const responding = [...troubles].flatMap(([gateway, { responds }]) => (responds ? gateway : []));
    const problems = this.#options.gateways.map((gateway) => `${gateway}: ${troubles.get(gateway)?.problem}`);
    const gateway = responding.find((each) => each === this.#gateway) ?? responding[0];
    return { gateway, problem: `no gateway takes this agent: ${problems.join('; ')}` };
  }

  /** Returns why it has failed. */
  async #attach(gateway: string): Promise<string | undefined> {
    const { calls, datacenter, token, state, generation: kept, ports } = this.#options;
    let answer: Answer | Trouble = { kind: 'generation', next: kept.get() + 1 };
    for (let tries = 0; answer.kind === 'generation' && tries < 3 && !this.#isStopping; tries++) {
      const generation: number = answer.next;
      kept.set(generation);
      const atMs = this.#beginRequest();
      const missedMs = Math.ceil(atMs - this.#eventsUpToMs);
      answer = await calls.attach(gateway, {
        datacenter,
        generation,
        token: token(),
        state: state(),
        missedMs,
        readsDigests: true,
        violatesTls: this.#options.violatesTls,
      });
      if (answer.kind === 'attached') this.#accept(gateway, answer, true, ports.nowMs() - heartbeatMs);
    }
    if (answer.kind === 'attached') return undefined;
    return `${gateway}: ${'problem' in answer ? answer.problem : 'another agent keeps attaching under this node name'}`;
  }

  /** Sends heartbeats and changes until the attachment ends. Returns false if that is the gateway's fault. */
  async #stay(gateway: string): Promise<boolean> {
    const { calls, state, token, ports, log } = this.#options;
    let rechooseAtMs = ports.nowMs() + rechooseMs * (1 + ports.random());
    let isFar = false;
    for (let sentMs = ports.nowMs(); this.#attached !== undefined;) {
      const { id, isPending } = this.#attached;
      if (!this.#isChanged && this.#waiting.length === 0)
        await this.#sleep(sentMs + heartbeatMs - ports.nowMs());
      if (this.#isStopping) return true;
      if (isFar) break;
      if (ports.nowMs() >= rechooseAtMs) {
        rechooseAtMs += rechooseMs;
        void this.#nearest((each) => (each === gateway ? 0 : nearerMs)).then((nearest) => {
          isFar = nearest.problem === undefined && nearest.gateway !== gateway;
        });
      }
      const hasState = this.#isChanged || isPending;
      sentMs = this.#beginRequest();
      const answer = await calls.heartbeat(
        gateway,
        hasState ? { id, token: token(), state: state() } : { id },
      );
      if (answer.kind === 'attached') {
        this.#accept(gateway, answer, hasState, sentMs - heartbeatMs);
        continue;
      }
      this.#attached = undefined;
      if (answer.kind !== 'trouble') return true;
      log.warn({ gateway, error: answer.problem }, 'The gateway is lost');
      this.#tell({ kind: 'failed', problem: `${gateway}: ${answer.problem}` });
      return false;
    }
    this.#attached = undefined;
    return true;
  }

  /** The request that follows has all changes so far. Returns the time. */
  #beginRequest(): number {
    this.#isChanged = false;
    this.#sent.push(...this.#waiting.splice(0));
    return this.#options.ports.nowMs();
  }

  /** `eventsUpToMs`: events up to then had surely reached this gateway. */
  #accept(gateway: string, answer: Attached, hadState: boolean, eventsUpToMs: number): void {
    const { onEvent, log } = this.#options;
    this.#attached = answer;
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

type Choice =
  | { readonly gateway: string; readonly problem?: undefined }
  | { readonly gateway: string | undefined; readonly problem: string };
