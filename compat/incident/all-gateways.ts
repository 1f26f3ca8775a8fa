import * as z from 'zod/mini';
import { errorText } from '../../src/kernel/error-text.ts';
import type { GossipFleet } from '../fleet/gossip-fleet.ts';
import { isLive } from '../fleet/member-status.ts';
import { usedForm } from './clients/used.ts';

const callForm = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('top') }),
  z.object({ kind: z.literal('users'), used: usedForm }),
  z.object({ kind: z.literal('dependencies') }),
  z.object({ kind: z.literal('purge'), prefix: z.string() }),
  z.object({ kind: z.literal('erase') }),
]);

export type IncidentCall = z.infer<typeof callForm>;

export interface Replies<T> {
  /** By the name of the gateway. */
  readonly replies: ReadonlyMap<string, T>;
  /** `eu-2 (it has failed)`. */
  readonly missed: readonly string[];
  /** These have left the fleet, and were not asked. */
  readonly left: readonly string[];
}

const waitMs: Readonly<Record<IncidentCall['kind'], number>> = {
  top: 3000,
  users: 3000,
  dependencies: 1500,
  purge: 10_000,
  // A gateway reads its whole database.
  erase: 300_000,
};

/** Makes a call at every gateway of this datacenter that has not left, this one included. */
export class AllGateways {
  readonly #fleet: GossipFleet;
  readonly #serve: (call: IncidentCall) => Promise<object>;

  constructor(fleet: GossipFleet, serve: (call: IncidentCall) => Promise<object>) {
    this.#fleet = fleet;
    this.#serve = serve;
  }

  readonly answer = async (body: Uint8Array): Promise<Uint8Array> =>
    pack(await this.#serve(callForm.parse(unpack(body))));

  /** Purges the history, and then has the databases erased. That may take long, so only gateways that have replied are waited for. */
  async purge(prefix: string): Promise<Replies<unknown>> {
    const purged = await this.ask({ kind: 'purge', prefix }, z.unknown());
    const erased = await this.ask({ kind: 'erase' }, z.unknown(), (name) => purged.replies.has(name));
    return { ...erased, missed: [...purged.missed, ...erased.missed].toSorted() };
  }

  async ask<T>(
    call: IncidentCall,
    form: z.ZodMiniType<T>,
    isAsked = (_name: string) => true,
  ): Promise<Replies<T>> {
    const fleet = this.#fleet;
    const [replies, missed] = [new Map<string, T>(), [] as string[]];
    const ask = async (member: ReturnType<GossipFleet['self']>): Promise<unknown> => {
      const { id } = member.facts;
      if (id === fleet.self('lan').facts.id) return this.#serve(call);
      if (!isLive(member)) throw new Error('it has failed');
      const result = await fleet.call(id, 'incident', pack(call), waitMs[call.kind]);
      if (!result.ok) throw new Error(result.error);
      return unpack(result.body);
    };
    await Promise.all(
      fleet
        .members('lan')
        .filter(({ state, facts }) => state !== 'left' && isAsked(facts.name))
        .map((member) =>
          ask(member)
            .then((reply) => replies.set(member.facts.name, form.parse(reply)))
            .catch((error: unknown) => missed.push(`${member.facts.name} (${errorText(error)})`)),
        ),
    );
    const left = fleet.members('lan').flatMap(({ state, facts }) => (state === 'left' ? facts.name : []));
    return { replies, missed: missed.toSorted(), left };
  }
}

function pack(value: object): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

function unpack(body: Uint8Array): unknown {
  return JSON.parse(Buffer.from(body).toString());
}
