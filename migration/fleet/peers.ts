import { peerFlags } from '../../src/kernel/last-release.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { MigrationKind } from '../../src/state/migration/phases.ts';
import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import type { Phases } from '../ports/parts.ts';
import { ask, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { PeerFacts } from '../calls/schemas.ts';
import { Task } from '../../src/kernel/task.ts';

export interface Peer {
  readonly member: GatewayMember;
  /** As it last responded; undefined: it never did. */
  readonly facts: PeerFacts | undefined;
  /** Why it did not respond the last time; undefined: it did. */
  readonly problem: string | undefined;
}

export interface PeersOptions {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly hasSource: boolean;
  /** Requests under way that were routed before a rule was at this step. */
  readonly older: (of: MigrationKind, prefix: string, step: number) => number;
  readonly catalogReplicatedThrough: () => number;
  readonly lacksConsul?: () => boolean;
}

/** Gateways are also asked whenever a rule or the membership changes. The value is an estimate. */
const everyMs = 2000;

/** What each gateway of the fleet last reported about its migration. */
export class Peers {
  readonly #options: PeersOptions;
  /** By node id; without this gateway. */
  readonly #known = new Map<string, Omit<Peer, 'member'>>();
  readonly #listeners = new Set<() => void>();
  readonly #stops: (() => void)[] = [];
  readonly #task: Task;
  #round: Promise<void> | undefined;
  #again = false;

  constructor(options: PeersOptions) {
    this.#options = options;
    const round = async (): Promise<number> => {
      void this.ask();
      return everyMs;
    };
    this.#task = new Task(options.gateway.clock, { round, retryMs: everyMs });
    serve(options.gateway, calls.hello, () => this.#own());
  }

  #own(): PeerFacts {
    const { gateway, phases, hasSource, older, catalogReplicatedThrough, lacksConsul } = this.#options;
    return {
      nodeId: gateway.nodeId,
      hasSource,
      ...peerFlags,
      ...(lacksConsul?.() === true && { lacksConsul: true }),
      catalogTold: catalogReplicatedThrough(),
      rules: phases.rules.map(({ of, prefix, step }) => ({
        of,
        prefix,
        step,
        older: older(of, prefix, step),
      })),
    };
  }

  /** All gateways of the fleet, this one too. */
  list(): readonly Peer[] {
    const { gateway } = this.#options;
    return gateway.gateways().map((member) => {
      if (member.nodeId === gateway.nodeId) return { member, facts: this.#own(), problem: undefined };
      return { member, ...(this.#known.get(member.nodeId) ?? { facts: undefined, problem: undefined }) };
    });
  }

  /** Undefined: that gateway has not been asked yet. */
  hasSource(nodeId: string): boolean | undefined {
    const { gateway, hasSource } = this.#options;
    if (nodeId === gateway.nodeId) return hasSource;
    const known = this.#known.get(nodeId);
    return known === undefined ? undefined : known.facts?.hasSource === true;
  }

  /** Whether a gateway's own Consul is down while another gateway has one. Replication and hosts then move. */
  isBypassed(nodeId: string): boolean {
    const { gateway, lacksConsul } = this.#options;
    const lacks = nodeId === gateway.nodeId ? lacksConsul?.() : this.#known.get(nodeId)?.facts?.lacksConsul;
    return (
      lacks === true &&
      this.list().some(
        ({ member, facts }) => member.alive && facts?.hasSource === true && facts.lacksConsul !== true,
      )
    );
  }

  /** Calls after each round of responses. Returns a function that stops it. */
  onHeard(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  start(): void {
    const { gateway, phases } = this.#options;
    const refresh = (): void => void this.ask();
    this.#stops.push(gateway.onGatewaysChanged(refresh), phases.onChange(refresh));
    this.#task.start();
  }

  stop(): void {
    void this.#task.stop();
    for (const stop of this.#stops.splice(0)) stop();
  }

  /** Asks all gateways now. Resolves when each has responded, or its time is over. */
  async ask(): Promise<void> {
    const { hasSource, phases } = this.#options;
    // A fleet that migrates nothing needs no calls.
    if (!hasSource && phases.rules.length === 0) return;
    this.#again = this.#round !== undefined;
    this.#round ??= this.#askAll().finally(() => {
      this.#round = undefined;
      // Callers do not wait for this further round. While a gateway is silent, rounds follow each other without end.
      if (this.#again) void this.ask();
    });
    return this.#round;
  }

  async #askAll(): Promise<void> {
    const { gateway } = this.#options;
    const members = gateway.gateways();
    for (const nodeId of this.#known.keys()) {
      if (!members.some((member) => member.nodeId === nodeId)) this.#known.delete(nodeId);
    }
    await Promise.all(
      members
        .filter(({ nodeId, alive }) => nodeId !== gateway.nodeId && alive)
        .map((member) => this.#askOne(member)),
    );
    for (const listener of this.#listeners) listener();
  }

  async #askOne({ nodeId, nodeName }: GatewayMember): Promise<void> {
    try {
      const facts = await ask(this.#options.gateway, nodeName, calls.hello, null);
      this.#known.set(nodeId, { facts, problem: undefined });
    } catch (error) {
      const problem = errorText(error);
      this.#known.set(nodeId, { facts: this.#known.get(nodeId)?.facts, problem });
    }
  }
}
