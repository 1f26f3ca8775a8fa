import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { noLeaderText } from '../../src/node/groups/group-leader.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { Unconfirmed } from './fleet-port.ts';
import { isOfEveryGateway, zonesInScope } from './zones-in-scope.ts';

/** The questions to one group's leader. One is under way at a time, and reads that come meanwhile share the next one. */
interface Questions {
  present: Promise<boolean> | undefined;
  next: Promise<boolean> | undefined;
  /** Ends the present question without an answer. */
  giveUp?: () => void;
}

/** True: leaders have vouched for all of a read. False: it is served from this server's copy, which may be old. Else it is refused. */
export type CatchUpResult = boolean | Unconfirmed;

export const stalledText = 'the disk of this gateway has stalled';

/** The pause before a question that no leader has answered is repeated. */
const againMs = 100;

/**
 * Lets a standby of a group serve default reads as its leader would, so that behind a load balancer any server will do. It asks
 * the leader how far the group's log goes, and waits until that is here. A leader that has not heard from a majority for a moment
 * asks too, since it may have been replaced.
 *
 * If no leader answers, or this server's disk has stalled, the group may be taking writes without this server:
 *
 * - While most of its servers count as alive, a read of keys or sessions waits as a write does, and is then refused.
 * - Once most count as failed, reads are served from this copy. A server that is cut off from all gateways cannot be told from
 *   that, but it has by then reported for seconds that it is not ready.
 * - A read of the catalog is always served. Every gateway writes a part of it, so no leader could vouch for all of it.
 *
 * A spare asks too, but it hears no heartbeats. So it waits only as long as an election takes, and then serves its copy.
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
    const spareOf = groups.spareOf().filter((id) => groups.hasMajority(id));
    const followed = spareOf.length > 0 ? spareOf : groups.followed(this.#monoMs());
    if (followed.length === 0) return undefined;
    const zones = scopes.flatMap((scope) => zonesInScope(replica.zones, scope));
    const owners = zones.map(({ ownerId }) => ownerId);
    const hasSessions = scopes.some(({ kind }) => kind === 'sessions');
    const asked = followed.filter((id) => hasSessions || owners.includes(id));
    if (asked.length === 0) return undefined;
    if (spareOf.length > 0) {
      const caughtUp = Promise.all(asked.map((id) => this.#ask(id)));
      return Promise.race([caughtUp, this.#loop.sleep(groups.waits.electionMs)]).then(() => false);
    }
    const isAll = !scopes.some(isOfEveryGateway) && owners.every((id) => asked.includes(id));
    const isCatalog = scopes.every(({ kind }) => kind === 'catalog');
    const words = asked.map((id) =>
      isCatalog ? this.#ask(id) : this.#insist(id, zones.find(({ ownerId }) => ownerId === id)?.prefix ?? ''),
    );
    return Promise.all(words).then(
      (all) => all.find((word) => typeof word !== 'boolean') ?? (isAll && !all.includes(false)),
    );
  }

  async #insist(groupId: string, zone: string): Promise<CatchUpResult> {
    const machine = this.#machine;
    const dueMs = this.#monoMs() + machine.holdMs;
    while (!(await this.#ask(groupId))) {
      if (!machine.groups.hasMajority(groupId)) return false;
      if (this.#monoMs() >= dueMs) {
        const reason = this.#loop.isStalled ? stalledText : noLeaderText;
        return { kind: 'unconfirmed', zone, owner: machine.ownerName(groupId) ?? groupId, reason };
      }
      await (this.#pause ??= this.#loop.sleep(againMs).then(() => (this.#pause = undefined)));
    }
    return true;
  }

  #ask(groupId: string): Promise<boolean> {
    const questions = this.#questions.get(groupId) ?? { present: undefined, next: undefined };
    this.#questions.set(groupId, questions);
    const begin = (): Promise<boolean> => {
      questions.next = undefined;
      if (this.#loop.isStalled) return Promise.resolve(false);
      const present = new Promise<boolean>((resolve) => {
        const end = (isConfirmed: boolean): void => {
          if (questions.present === present) questions.present = undefined;
          resolve(isConfirmed);
        };
        questions.giveUp = () => end(false);
        this.#loop.ask({ kind: 'confirm', scope: { kind: 'leader', id: groupId } }, (answer) =>
          end(answer.kind === 'confirmed' && answer.confirmation.kind === 'confirmed'),
        );
      });
      return (questions.present = present);
    };
    if (questions.next === undefined && questions.present === undefined) return begin();
    return (questions.next ??= Promise.resolve(questions.present).then(begin));
  }
}
