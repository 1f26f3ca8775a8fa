import type { Logger } from '../../src/kernel/logger.ts';
import type { CommitListener } from '../../src/runtime/drive-loop.ts';
import type { Command, CommandOutcome, Propose } from '../../src/state/command.ts';
import type { ReadView } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import type { RunnerPorts } from '../checks/runner-ports.ts';
import { membershipCommands } from './membership-commands.ts';

export interface MembershipCatalogOptions {
  readonly fleet: FleetPort;
  readonly view: ReadView;
  readonly propose: Propose;
  readonly onCommit: (listener: CommitListener) => () => void;
  readonly log: Logger;
  readonly ports: Pick<RunnerPorts, 'setTimer' | 'monoMs'>;
}

/**
 * Shortest time between two comparisons. Changes often come in bursts, and each comparison reads all members. The
 * first change of a burst is handled at once. The value is an estimate.
 */
const settleMs = 250;

/**
 * How long a group's leader keeps the node of a member that was removed. A server that lost its disk replaces the member of its
 * name, and the leader may hear of the removal first. Deregistering the node would end the group's sessions on it.
 */
const replacementMs = 10_000;

/** Delay before a refused command is tried again, for example when its owner cannot be reached. */
const retryMs = 15_000;

/** Keeps the serfHealth of other gateways in the catalog equal to what membership knows. */
export class MembershipCatalog {
  readonly #options: MembershipCatalogOptions;
  /** Node ids of the known members by lower-case name. */
  #known = new Map<string, string>();
  readonly #departed = new Map<string, { readonly id: string; readonly sinceMs: number }>();
  #open = 0;
  #again = false;
  #lastMs = Number.NEGATIVE_INFINITY;
  #stopped = true;
  readonly #ends: (() => void)[] = [];
  #cancelTimer: (() => void) | undefined;

  constructor(options: MembershipCatalogOptions) {
    this.#options = options;
  }

  start(): void {
    const { fleet, onCommit } = this.#options;
    this.#stopped = false;
    this.#ends.push(
      fleet.onMembersChanged(() => this.#soon()),
      onCommit((touched) => {
        if ([topic.nodes, topic.zones, topic.groups].some((name) => touched.has(name))) this.#later(settleMs);
      }),
    );
    this.#react();
  }

  stop(): void {
    this.#stopped = true;
    for (const end of this.#ends.splice(0)) end();
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #soon(): void {
    const idleMs = this.#options.ports.monoMs() - this.#lastMs;
    if (idleMs >= settleMs) this.#react();
    else this.#later(settleMs - idleMs);
  }

  #later(waitMs: number): void {
    if (this.#stopped || this.#cancelTimer !== undefined) return;
    this.#cancelTimer = this.#options.ports.setTimer(waitMs, () => {
      this.#cancelTimer = undefined;
      this.#react();
    });
  }

  #react(): void {
    if (this.#stopped) return;
    // Waits for the outcome of the running comparison, on which the next one depends.
    if (this.#open > 0) {
      this.#again = true;
      return;
    }
    this.#again = false;
    this.#lastMs = this.#options.ports.monoMs();
    const { fleet, view, propose } = this.#options;
    const members = fleet.members('lan');
    this.#remember(members.map(({ facts }) => facts));
    // That a gateway has left is this leader's view, which its successor may not share.
    const asLeader = fleet.asCatalogLeader();
    const beforeMs = asLeader === undefined ? Infinity : this.#lastMs - replacementMs;
    const departed = [...this.#departed].filter(([, { sinceMs }]) => sinceMs <= beforeMs);
    if (departed.length < this.#departed.size) this.#later(settleMs);
    const commands = membershipCommands(view, {
      selfId: fleet.self('lan').facts.id,
      members,
      departed: new Map(departed.map(([name, { id }]) => [name, id])),
      ownsCatalog: fleet.ownsCatalog(),
    });
    this.#open = commands.length;
    for (const command of commands) {
      const proposeIt = command.kind === 'catalog-deregister' ? (asLeader ?? propose) : propose;
      proposeIt(command, (outcome) => this.#done(command, outcome));
    }
  }

  #remember(present: readonly { readonly name: string; readonly id: string }[]): void {
    const now = new Map(present.map(({ name, id }) => [name.toLowerCase(), id]));
    for (const [name, id] of this.#known)
      if (!now.has(name)) this.#departed.set(name, { id, sinceMs: this.#lastMs });
    for (const name of now.keys()) this.#departed.delete(name);
    this.#known = now;
  }

  #done(command: Command, outcome: CommandOutcome): void {
    const { log } = this.#options;
    const node = 'node' in command && typeof command.node === 'string' ? command.node : '';
    if (outcome.kind === 'refused' || outcome.kind === 'not-owned') {
      const error = outcome.kind === 'refused' ? outcome.message : notOwnedText(outcome);
      log.warn({ node, error }, 'What membership says of a node was not written, and will be again');
      this.#later(retryMs);
    } else if (command.kind === 'catalog-deregister') {
      log.info({ node }, 'Deregistered the node of a gateway that left');
    } else if (command.kind === 'member-health' && command.check !== undefined) {
      log.info({ node, status: command.check.status }, 'Health of a gateway changed');
    }
    this.#open -= 1;
    if (this.#open === 0 && this.#again) this.#react();
  }
}
