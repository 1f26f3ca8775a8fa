import { must } from '../../../src/kernel/assert.ts';
import { planGroup } from '../../../src/node/groups/group-forming.ts';
import type { Command } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { lanProfile } from '../../../src/swim/profile.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from './gateway.ts';
import { QuietFleet } from './quiet-fleet.ts';
import { Rng } from './rng.ts';
import { difference } from './verdict.ts';

/** Gateways by number; the even ones are in one region. A group owns the zone of the side that its first server is on. */
export const layouts = {
  'single owners': { home: [0, 2], away: [1], groups: [] },
  'a group and a single owner': { home: [0, 2, 4], away: [1, 3], groups: [[0, 2, 4]] },
  'a group and one of its servers': { home: [0, 2, 1, 3], away: [4], groups: [[0, 2, 4]] },
  'two groups': {
    home: [0, 2, 4],
    away: [1, 3, 5],
    groups: [
      [0, 2, 4],
      [1, 3, 5],
    ],
  },
} as const;

export const partings = ['a cut', 'leave', 'force-leave'] as const;

export interface AbsencePlan {
  readonly seed: string;
  readonly layout: keyof typeof layouts;
  readonly parting: (typeof partings)[number];
  readonly hours: number;
}

const hourMs = 3_600_000;
const tokenId = '11111111-1111-4111-8111-111111111111';

/** Two sides of a fleet part, write and delete in their own zones, collect tombstones for a long time, and meet again. */
export async function playAbsence(plan: AbsencePlan): Promise<readonly string[]> {
  const { home, away } = layouts[plan.layout];
  // Membership does not count skipped time, so its limits are cut short where the absence exceeds them.
  const profile = isForgotten(plan)
    ? { ...lanProfile, reconnectTimeoutMs: 5000, tombstoneMs: 5000 }
    : lanProfile;
  return new Absence(
    plan,
    await QuietFleet.start(home.length + away.length, 2, plan.seed, { profile }),
  ).play();
}

function isForgotten({ hours }: AbsencePlan): boolean {
  return hours * hourMs > lanProfile.reconnectTimeoutMs;
}

class Absence {
  readonly #plan: AbsencePlan;
  readonly #quiet: QuietFleet;
  readonly #rng: Rng;
  readonly #sides: Readonly<Record<'home' | 'away', readonly SimGateway[]>>;
  /** What clients were told, by key. Undefined: it was deleted. */
  readonly #keys = new Map<string, string | undefined>();

  constructor(plan: AbsencePlan, quiet: QuietFleet) {
    this.#plan = plan;
    this.#quiet = quiet;
    this.#rng = new Rng(plan.seed);
    const { home, away } = layouts[plan.layout];
    this.#sides = { home: home.map((i) => quiet.at(i)), away: away.map((i) => quiet.at(i)) };
  }

  /** Returns what has gone wrong. */
  async play(): Promise<readonly string[]> {
    const quiet = this.#quiet;
    await this.#placeZones();
    await this.#do(registration);
    await this.#do({
      kind: 'acl-bootstrap',
      accessorId: tokenId,
      secretId: 's',
      createTime: '',
      by: 'request',
      resetIndex: 0,
    });
    await this.#write(0);
    await quiet.pass(2000);
    const problems = new Set<string>();
    if (this.#revoked(must(this.#sides.away[0])).length < 2)
      problems.add('the token or the node never arrived');

    await this.#part();
    await this.#do({ kind: 'catalog-deregister', node: 'db-1', serviceId: '', checkId: '' });
    await this.#do({ kind: 'acl-delete', table: 'token', id: tokenId });
    await this.#write(0.5);
    const { swim } = quiet.at(0).process.machine;
    if (isForgotten(this.#plan)) await quiet.until(() => swim.members().length === this.#sides.home.length);
    await this.#skip(this.#plan.hours * hourMs);
    await this.#write(0.2);

    quiet.fleet.network.heal();
    for (const gateway of this.#sides.away) this.#join(gateway, quiet.at(0));
    const wasRight = new Set<SimGateway>();
    // Each skip also has every gateway sync and audit.
    for (let round = 0; round < 4; round++) {
      await this.#skip(round === 0 ? 0 : hourMs);
      for (const gateway of quiet.fleet.gateways) {
        const wrong = [...this.#wrongKeys(gateway), ...this.#revoked(gateway)];
        if (wrong.length === 0) wasRight.add(gateway);
        else if (round > 1 || wasRight.has(gateway))
          for (const text of wrong) problems.add(`${gateway.name} ${text}`);
      }
    }
    return [...problems, difference(quiet.fleet)].filter((text) => text !== undefined);
  }

  async #placeZones(): Promise<void> {
    const quiet = this.#quiet;
    const owners = { 'away/': must(this.#sides.away[0]).nodeId, '': quiet.at(0).nodeId };
    for (const numbers of layouts[this.#plan.layout].groups) {
      const { swim, replica } = quiet.at(0).process.machine;
      const id = `9999999${numbers[0]}-9999-4999-8999-999999999999`;
      const servers = numbers.map((i) => quiet.at(i).name);
      const command = planGroup({
        id,
        name: `of-${numbers[0]}`,
        servers,
        region: '',
        members: swim.members(),
        groups: replica.groups,
      });
      if (command.kind !== 'group-create') throw new Error(JSON.stringify(command));
      await this.#do(command);
      await quiet.pass(4000);
      owners[numbers[0] === 0 ? '' : 'away/'] = id;
    }
    for (const [prefix, toNodeId] of Object.entries(owners))
      if (toNodeId !== quiet.at(0).nodeId) await this.#do({ kind: 'zone-delegate', prefix, toNodeId });
    await quiet.pass(2000);
  }

  async #part(): Promise<void> {
    const quiet = this.#quiet;
    const { home, away } = this.#sides;
    const { parting } = this.#plan;
    if (parting === 'leave') {
      for (const gateway of away) quiet.fleet.leave(gateway);
      await quiet.until(() => away.every(({ isUp }) => !isUp));
    }
    for (const gateway of away) quiet.cut(gateway, ...home);
    if (parting === 'leave') {
      for (const gateway of away) {
        // As `loadMembers`: a gateway that has left knows no members.
        const { store } = gateway;
        const kept = JSON.parse(must(store.getMeta('sim-members'))) as object;
        store.transact(() => store.setMeta('sim-members', JSON.stringify({ ...kept, members: [] })));
        quiet.fleet.restart(gateway);
      }
      for (const gateway of away.slice(1)) this.#join(gateway, must(away[0]));
    }
    await quiet.pass(40_000);
    if (parting !== 'force-leave') return;
    for (const gone of quiet.fleet.gateways) {
      const by = must((home.includes(gone) ? away : home)[0]);
      by.propose({ kind: 'force-leave', token: 0, name: gone.name, prune: this.#rng.chance(0.5) });
    }
    await quiet.pass(2000);
  }

  #join(gateway: SimGateway, other: SimGateway): void {
    gateway.propose({ kind: 'join', pool: 'lan', token: 0, endpoints: [other.endpoint] });
  }

  /** Both sides write or delete some keys of their zones. */
  async #write(deleteChance: number): Promise<void> {
    for (const [side, gateways] of Object.entries(this.#sides)) {
      for (let i = 0; i < 12; i++) {
        const key = `${side}/${this.#rng.hex(1)}`;
        const text = this.#rng.chance(deleteChance) ? undefined : this.#rng.hex(8);
        await this.#do(text === undefined ? { kind: 'kv-delete', key } : put(key, text), gateways[0]);
        this.#keys.set(key, text);
      }
    }
  }

  async #do(command: Command, gateway = this.#quiet.at(0)): Promise<void> {
    const outcome = await this.#quiet.do(gateway, command);
    if (outcome.kind === 'refused' || outcome.kind === 'not-owned')
      throw new Error(`${command.kind}: ${JSON.stringify(outcome)}`);
  }

  /** Time passes, and then all gateways do their housekeeping. */
  async #skip(ms: number): Promise<void> {
    const { gateways } = this.#quiet.fleet;
    await this.#quiet.pass(1000);
    for (const { clock } of gateways) clock.skip(ms);
    await this.#quiet.pass(12_000);
    for (const gateway of gateways) {
      const stableStamp = gateway.process.machine.stableStamp(gateway.now) ?? Infinity;
      const belowIndex = gateway.now.wallUs - 15 * 60e6;
      await this.#do({ kind: 'collect-tombstones', belowIndex, stableStamp, limit: 1000 }, gateway);
    }
  }

  #wrongKeys({ store }: SimGateway): readonly string[] {
    return [...this.#keys].flatMap(([key, text]) => {
      const value = store.get(Kind.kv, key)?.value;
      if (text === undefined) return value ? `has the deleted key ${key}` : [];
      return value && Buffer.from(value).includes(text) ? [] : `has lost the write of ${key}`;
    });
  }

  #revoked({ store }: SimGateway): readonly string[] {
    const hasToken = [...store.range(Kind.acl, '', undefined)].some(
      ({ key, value }) => value && key.includes(tokenId),
    );
    return [
      ...(hasToken ? ['has the revoked token'] : []),
      ...(store.get(Kind.node, 'db-1')?.value ? ['has the deregistered node'] : []),
    ];
  }
}

const registration: Command = {
  kind: 'catalog-register',
  node: { id: '', node: 'db-1', address: '192.0.2.1', taggedAddresses: null, meta: null },
  skipNodeUpdate: false,
  checks: [],
};
