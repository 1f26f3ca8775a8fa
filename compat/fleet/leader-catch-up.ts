import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { noLeaderText } from '../../src/node/groups/group-leader.ts';
import type { ConfirmScope } from '../../src/node/machine-port.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { Unconfirmed } from './fleet-port.ts';
import { isOfEveryGateway, zonesInScope } from './zones-in-scope.ts';

interface Question {
  readonly ownerId: string;
  /** For the text of a refusal. */
  readonly zone: string;
  readonly scope: ConfirmScope;
}

/** The questions to one owner. One is under way at a time, and reads that come meanwhile share the next one. */
interface Questions {
  present: Promise<boolean> | undefined;
  next: Promise<boolean> | undefined;
  /** Ends the present question without an answer. */
  giveUp?: () => void;
}

/**
 * - `all-confirmed`: the owners of everything in the read have confirmed that this copy is current;
 * - `region-confirmed`: only the part that this region owns is confirmed;
 * - `Unconfirmed`: an owner has not responded, and the read is refused.
 */
export type CatchUpResult = 'all-confirmed' | 'region-confirmed' | Unconfirmed;

export const stalledText = 'the disk of this gateway has stalled';

/** The pause before a question that no owner has responded to is repeated. */
const againMs = 100;

/**
 * Lets every gateway of a region serve default reads as their owner there would, so that behind a load balancer any gateway will
 * do. It asks the owner, or the leader of the owning group, how far its log goes, and waits until this gateway has the log up to that
 * point. A leader that has not heard from a majority for a moment asks too, since it may have been replaced.
 *
 * If nobody responds, or this server's disk has stalled, the owner may be taking writes without this gateway. The read then waits as
 * a write does, and is refused, as at a server of Consul. Owners in other regions are never asked.
 */
export class LeaderCatchUp {
  readonly #machine: GatewayMachine;
  readonly #loop: DriveLoop;
  readonly #monoMs: () => number;
  readonly #questions = new Map<string, Questions>();
  /** Shared by all reads that wait to ask again. */
  #pause: Promise<void> | undefined;

  constructor(machine: GatewayMachine, loop: DriveLoop, monoMs: () => number) {
    this.#machine = machine;
    this.#loop = loop;
    this.#monoMs = monoMs;
    loop.onStall(() => this.#questions.forEach(({ giveUp }) => giveUp?.()));
  }

  /** Undefined: there is nothing to wait for. */
  of(scopes: readonly ReadScope[]): Promise<CatchUpResult> | undefined {
    const { groups, replica } = this.#machine;
    const followed = [...groups.followed(this.#monoMs()), ...groups.spareOf()];
    /** By owner and, for a single gateway, by zone. */
    const asked = new Map<string, Question>();
    const askOwner = (ownerId: string, zone: string): void => {
      if (replica.groups.has(ownerId))
        asked.set(ownerId, { ownerId, zone, scope: { kind: 'leader', id: ownerId } });
      else asked.set(`${ownerId} ${zone}`, { ownerId, zone, scope: { kind: 'key', key: zone } });
    };
    let isAll = true;
    for (const scope of scopes) {
      // Consul owns a lent zone, and migration/routing has decided that its copy may be read.
      const zones = zonesInScope(replica.zones, scope);
      const owned = zones.filter(({ lent }) => lent !== true);
      if (isOfEveryGateway(scope)) {
        isAll = false;
        if (scope.kind === 'sessions' || owned.length > 0) for (const id of followed) askOwner(id, '');
        continue;
      }
      const near = owned.filter(({ ownerId }) => followed.includes(ownerId) || this.#isNeighbour(ownerId));
      isAll &&= near.length === zones.length;
      for (const { ownerId, prefix } of near) askOwner(ownerId, prefix);
    }
    if (asked.size === 0) return undefined;
    return Promise.all([...asked].map(([name, question]) => this.#insist(name, question))).then(
      (refusals) =>
        refusals.find((each) => each !== undefined) ?? (isAll ? 'all-confirmed' : 'region-confirmed'),
    );
  }

  /** Whether an owner is in this gateway's region, and this gateway is no part of it. */
  #isNeighbour(ownerId: string): boolean {
    const { groups, nodeId, swim } = this.#machine;
    return (
      ownerId !== nodeId && !groups.hasSeat(ownerId) && groups.regionOf(ownerId) === swim.self.facts.region
    );
  }

  /** Resolves to undefined once this gateway has caught up. */
  async #insist(name: string, { ownerId, zone, scope }: Question): Promise<Unconfirmed | undefined> {
    const machine = this.#machine;
    const dueMs = this.#monoMs() + machine.ownerWaitMs;
    while (!(await this.#ask(name, scope))) {
      if (this.#monoMs() >= dueMs) {
        const silent = scope.kind === 'leader' ? noLeaderText : 'it does not respond';
        const reason = this.#loop.isStalled ? stalledText : silent;
        return { kind: 'unconfirmed', zone, owner: machine.ownerName(ownerId) ?? ownerId, reason };
      }
      await (this.#pause ??= this.#loop.sleep(againMs).then(() => (this.#pause = undefined)));
    }
    return undefined;
  }

  #ask(name: string, scope: ConfirmScope): Promise<boolean> {
    const questions = this.#questions.get(name) ?? { present: undefined, next: undefined };
    this.#questions.set(name, questions);
    const begin = (): Promise<boolean> => {
      questions.next = undefined;
      if (this.#loop.isStalled) return Promise.resolve(false);
      const present = new Promise<boolean>((resolve) => {
        const end = (isConfirmed: boolean): void => {
          if (questions.present === present) questions.present = undefined;
          resolve(isConfirmed);
        };
        questions.giveUp = () => end(false);
        this.#loop.ask({ kind: 'confirm', scope }, (answer) =>
          end(answer.kind === 'confirmed' && answer.confirmation.kind === 'confirmed'),
        );
      });
      return (questions.present = present);
    };
    if (questions.next === undefined && questions.present === undefined) return begin();
    return (questions.next ??= Promise.resolve(questions.present).then(begin));
  }
}
