import { randomUUID } from 'node:crypto';
import { plural } from '../text/format.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { planGroup, spareServers } from '../../src/node/groups/group-forming.ts';
import type { Command } from '../../src/state/command.ts';
import type { GroupValue } from '../../src/state/groups.ts';
import { isLive } from '../../src/swim/member.ts';
import type { FleetOutcome, FleetRefusal, GroupPort, GroupRequest, GroupView } from './fleet-port.ts';
import { groupViews } from './fleet-views.ts';
import { until, type Clock } from '../../src/kernel/clock.ts';
import { awaitsGroup } from './auto-group.ts';

/** How long a new group may take to elect its first leader, and how often that is checked. */
const [electionMsMax, pollMs] = [15_000, 50];

/** How long a command waits for a group that another gateway may be forming of the same servers. */
const formingMsMax = 2000;

const nameForm = /^[\w.-]{1,64}$/;

/** Lists, creates and dissolves groups. */
export class GossipGroups implements GroupPort {
  readonly #machine: GatewayMachine;
  readonly #clock: Clock;
  readonly #order: (command: Command) => Promise<FleetOutcome>;

  constructor(machine: GatewayMachine, clock: Clock, order: (command: Command) => Promise<FleetOutcome>) {
    this.#machine = machine;
    this.#clock = clock;
    this.#order = order;
  }

  list(): readonly GroupView[] {
    return groupViews(this.#machine);
  }

  async create({ name, servers, region }: GroupRequest): Promise<GroupView | FleetRefusal> {
    const { swim, replica } = this.#machine;
    if (name !== '' && !nameForm.test(name))
      return refusal(400, 'the name of a group has at most 64 letters, digits, dots, dashes and underscores');
    const where = region || (swim.member(servers[0] ?? '') ?? swim.self).facts.region;
    await until(this.#clock, () => !awaitsGroup(this.#machine, where), formingMsMax);
    const formed = [...replica.groups.values()].find(
      (each) =>
        each.formedMs !== undefined &&
        each.heirId === undefined &&
        each.region === where &&
        each.name === (name || where),
    );
    const isSeated = (server: string): boolean =>
      formed?.seats.some(({ nodeId }) => nodeId === swim.member(server)?.facts.id) === true;
    if (formed !== undefined && servers.every(isSeated)) return this.#untilLed(formed);
    const fleet = { members: swim.members(), groups: replica.groups };
    const plan = planGroup({
      ...fleet,
      id: randomUUID(),
      name,
      servers,
      region: where,
    });
    if (plan.kind === 'not-owned') return refusal(500, plan.reason);
    if (plan.kind === 'refused') return plan;
    if (region !== '' && region !== plan.group.region)
      return refusal(400, `these servers are in the region ${plan.group.region}, not in ${region}`);
    const group = { ...plan.group, name: name || plan.group.region };
    const outcome = await this.#order({ ...plan, group });
    return outcome.kind === 'refused' ? outcome : this.#untilLed(group);
  }

  async #untilLed(group: GroupValue): Promise<GroupView | FleetRefusal> {
    for (const dueMs = this.#clock.monoMs() + electionMsMax; this.#clock.monoMs() < dueMs;) {
      const view = this.list().find(({ id }) => id === group.id);
      if (view?.leaderId !== undefined) return view;
      await this.#clock.sleep(pollMs);
    }
    const next = 'check the links between its servers, and then use "grapevine zone delegate"';
    return refusal(500, `the group ${group.name} was created, but has no leader yet: ${next}`);
  }

  async resize(name: string, size: number): Promise<FleetOutcome> {
    const { swim, replica } = this.#machine;
    const group = this.list().find((each) => each.name === name);
    if (group === undefined)
      return refusal(404, `there is no group ${JSON.stringify(name)}: see "grapevine group list"`);
    if (size !== 3 && size !== 5) return refusal(400, `a group has 3 or 5 servers, not ${size}`);
    const servers =
      group.seats.length +
      spareServers({ members: swim.members(), groups: replica.groups }, group.region).length;
    if (size > group.size && servers < size)
      return refusal(
        409,
        `region ${JSON.stringify(group.region)} has ${plural(servers, 'server')} for this group: start more with "server = true"`,
      );
    return this.#order({ kind: 'group-resize', id: group.id, size });
  }

  dissolve(name: string, gateway: string): Promise<FleetOutcome> {
    const id = this.#idOfGroup(name);
    const toNodeId = this.#idOfGateway(gateway);
    if (id === undefined)
      return Promise.resolve(
        refusal(404, `there is no group ${JSON.stringify(name)}: see "grapevine group list"`),
      );
    if (toNodeId === undefined) return Promise.resolve(noGateway(gateway));
    return this.#order({ kind: 'group-dissolve', id, toNodeId });
  }

  /** The id of a new owner by its name: that of a live gateway or else of a group. `group NAME` names a group only. */
  ownerId(name: string): string | FleetRefusal {
    const id = this.#idOfGateway(name) ?? this.#idOfGroup(name.replace(/^group /, ''));
    if (id === undefined) return noGateway(name);
    return this.#machine.isReachable(id)
      ? id
      : refusal(409, `${name} has no leader now: see "grapevine group list"`);
  }

  #idOfGroup(name: string): string | undefined {
    return this.list().find((group) => group.name === name)?.id;
  }

  #idOfGateway(name: string): string | undefined {
    const member = this.#machine.swim.member(name);
    return member !== undefined && isLive(member) ? member.facts.id : undefined;
  }
}

function noGateway(name: string): FleetRefusal {
  return refusal(404, `no live gateway has the name ${JSON.stringify(name)}: see "grapevine members"`);
}

function refusal(status: FleetRefusal['status'], message: string): FleetRefusal {
  return { kind: 'refused', status, message };
}
