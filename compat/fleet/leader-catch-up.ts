import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import { isOfEveryGateway, zonesInScope } from './zones-in-scope.ts';

/** The questions to one group's leader. One is under way at a time, and reads that come meanwhile share the next one. */
interface Questions {
  present: Promise<boolean> | undefined;
  next: Promise<boolean> | undefined;
  /** Ends the present question without an answer. */
  giveUp?: () => void;
}

/**
 * Lets a standby of a group serve default reads as its leader would, so that behind a load balancer any server will do. It asks
 * the leader how far the group's log goes, and waits until that is here. A leader that has not heard from a majority for a moment
 * asks too, since it may have been replaced. Nobody waits for a disk that has stalled.
 */
export class LeaderCatchUp {
  readonly #machine: GatewayMachine;
  readonly #loop: DriveLoop;
  readonly #nowMs: () => number;
  readonly #questions = new Map<string, Questions>();

  constructor(machine: GatewayMachine, loop: DriveLoop, nowMs: () => number) {
    this.#machine = machine;
    this.#loop = loop;
    this.#nowMs = nowMs;
    loop.onStall(() => this.#questions.forEach(({ giveUp }) => giveUp?.()));
  }

  /** Undefined: there is nothing to wait for. Resolves with whether leaders have vouched for all that the scopes cover. */
  of(scopes: readonly ReadScope[]): Promise<boolean> | undefined {
    const { groups, replica } = this.#machine;
    const followed = groups.followed(this.#nowMs());
    if (followed.length === 0) return undefined;
    const owners = scopes.flatMap((scope) =>
      zonesInScope(replica.zones, scope).map(({ ownerId }) => ownerId),
    );
    const hasSessions = scopes.some(({ kind }) => kind === 'sessions');
    const asked = followed.filter((id) => hasSessions || owners.includes(id));
    if (asked.length === 0) return undefined;
    const isAll = !scopes.some(isOfEveryGateway) && owners.every((id) => asked.includes(id));
    return Promise.all(asked.map((id) => this.#ask(id))).then((all) => isAll && !all.includes(false));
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
