import { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import type { MigrationKind } from '../../src/state/migration/phases.ts';
import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import type { Phases } from '../ports/parts.ts';

/** What gateways tell each other of themselves. */
const peerFactsSchema = z.object({
  nodeId: z.string().max(64),
  hasSource: z.boolean(),
  /** Whether it enforces Consul's ACLs. Gateways of earlier releases do not, and do not say so. */
  enforcesAcl: z.boolean().default(false),
  /** Whether it copies prepared queries with the catalog. Gateways of earlier releases do not, and do not say so. */
  copiesQueries: z.boolean().default(false),
  /** Whether held locks cross a cutover at it. Gateways of earlier releases do not say so. */
  keepsLocks: z.boolean().default(false),
  /** Of the copier: Consul was told of all deregistrations below this index. Gateways of earlier releases do not say so. */
  catalogTold: z.number().optional(),
  /** The rules that the gateway acts on. */
  rules: z
    .array(
      z.object({
        of: z.enum(['kv', 'catalog']),
        prefix: z.string().max(64 * 1024),
        step: z.int().nonnegative(),
        /** Requests under way that were routed before the rule was at this step. */
        older: z.int().nonnegative(),
      }),
    )
    .max(10_000),
});

export type PeerFacts = z.infer<typeof peerFactsSchema>;

export interface Peer {
  readonly member: GatewayMember;
  /** As it last answered; undefined: it never did. */
  readonly facts: PeerFacts | undefined;
  /** Why it did not answer the last time; undefined: it did. */
  readonly problem: string | undefined;
}

export interface PeersOptions {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly hasSource: boolean;
  /** Requests under way that were routed before a rule was at this step. */
  readonly older: (of: MigrationKind, prefix: string, step: number) => number;
  readonly catalogTold: () => number;
}

const topic = 'hello';
/** Gateways are also asked whenever a rule or the membership changes. Guess. */
const everyMs = 2000;
const answerMsMax = 2000;

/** The migrations of all gateways of the fleet, as they last told. */
export class Peers {
  readonly #options: PeersOptions;
  /** By node id; without this gateway. */
  readonly #known = new Map<string, Omit<Peer, 'member'>>();
  readonly #listeners = new Set<() => void>();
  readonly #stops: (() => void)[] = [];
  #timer: NodeJS.Timeout | undefined;
  #round: Promise<void> | undefined;
  #again = false;

  constructor(options: PeersOptions) {
    this.#options = options;
    options.gateway.serve(topic, () => Promise.resolve(this.#own()));
  }

  #own(): PeerFacts {
    const { gateway, phases, hasSource, older, catalogTold } = this.#options;
    return {
      nodeId: gateway.nodeId,
      hasSource,
      enforcesAcl: true,
      copiesQueries: true,
      keepsLocks: true,
      catalogTold: catalogTold(),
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

  /** Calls after each round of answers. Returns a function that stops it. */
  onHeard(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  start(): void {
    const { gateway, phases } = this.#options;
    const ask = (): void => void this.ask();
    this.#timer = setInterval(ask, everyMs);
    this.#stops.push(gateway.onGatewaysChanged(ask), phases.onChange(ask));
    ask();
  }

  stop(): void {
    clearInterval(this.#timer);
    for (const stop of this.#stops.splice(0)) stop();
  }

  /** Asks all gateways now. Resolves when each has answered, or its time is over. */
  async ask(): Promise<void> {
    const { hasSource, phases } = this.#options;
    // A fleet that migrates nothing needs no calls.
    if (!hasSource && phases.rules.length === 0) return;
    this.#again = this.#round !== undefined;
    this.#round ??= this.#askAll().finally(() => {
      this.#round = undefined;
      // Nobody waits for that round: while a gateway is silent, one follows the other without end.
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
      const answer = await this.#options.gateway.call(nodeName, topic, null, answerMsMax);
      this.#known.set(nodeId, { facts: peerFactsSchema.parse(answer), problem: undefined });
    } catch (error) {
      const problem = errorText(error);
      this.#known.set(nodeId, { facts: this.#known.get(nodeId)?.facts, problem });
    }
  }
}
