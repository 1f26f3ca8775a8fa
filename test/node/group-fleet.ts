import { must } from '../../src/kernel/assert.ts';
import { defaultGroupSettings, planGroup, type GroupSettings } from '../../src/node/groups/group-forming.ts';
import type { ConfirmScope } from '../../src/node/machine-port.ts';
import type { Confirmation } from '../../src/node/requests/confirmation.ts';
import { getKv, kvEntry } from '../../src/state/kv/kv.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import { QuietFleet } from '../sim/lib/quiet-fleet.ts';
import { textOf } from './machine.ts';

export const groupId = '99999999-9999-4999-8999-999999999999';

/** A simulated fleet of one region, whose first three gateways are a group that owns the root zone. */
export class GroupFleet {
  readonly quiet: QuietFleet;

  private constructor(quiet: QuietFleet) {
    this.quiet = quiet;
  }

  static async start(gateways = 4, seed = '1', settings?: Partial<GroupSettings>): Promise<GroupFleet> {
    const groups = { ...defaultGroupSettings, ...settings };
    const quiet = await QuietFleet.start(gateways, 1, seed, { groups });
    const fleet = new GroupFleet(quiet);
    const first = quiet.at(0);
    const { swim, replica } = first.process.machine;
    const wish = { id: groupId, name: 'main', servers: ['g0', 'g1', 'g2'], region: '' };
    const create = planGroup({ ...wish, members: swim.members(), groups: replica.groups });
    if (create.kind !== 'group-create') throw new Error(JSON.stringify(create));
    await quiet.do(first, create);
    await fleet.elected();
    await quiet.do(first, { kind: 'zone-delegate', prefix: '', toNodeId: groupId });
    await quiet.pass(100);
    return fleet;
  }

  get leader(): SimGateway {
    return must(this.quiet.fleet.up.find((gateway) => this.#leads(gateway)));
  }

  /** The servers of the group that run and do not lead. */
  get standbys(): readonly SimGateway[] {
    return this.quiet.fleet.up.filter(
      (gateway) => gateway.process.machine.groups.hasSeat(groupId) && !this.#leads(gateway),
    );
  }

  /** The names of the group's servers, as its leader has them. */
  get servers(): readonly string[] {
    const { seats } = must(this.leader.process.machine.replica.groups.get(groupId));
    return seats.map(({ name }) => name).toSorted();
  }

  /** Lets time pass until a server other than this one leads. Returns how long that took. */
  elected(but?: SimGateway): Promise<number> {
    return this.quiet.until(() => this.quiet.fleet.up.some((each) => each !== but && this.#leads(each)));
  }

  confirm(gateway: SimGateway, scope: ConfirmScope): Promise<Confirmation> {
    return new Promise((resolve) =>
      gateway.process.loop.ask({ kind: 'confirm', scope }, (answer) => {
        if (answer.kind === 'confirmed') resolve(answer.confirmation);
      }),
    );
  }

  #leads(gateway: SimGateway): boolean {
    return gateway.process.machine.actsFor(groupId);
  }
}

export function textAt({ store }: SimGateway, key: string): string | undefined {
  const row = getKv(store, key);
  return textOf(row && kvEntry(row));
}
