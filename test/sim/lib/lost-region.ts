import { groupRow, memberRow, originRow, zoneRow } from '../../../compat/fleet/fleet-json.ts';
import {
  statusProblems,
  tombstoneNotes,
  type StatusView,
} from '../../../compat/routes/grapevine/status-problems.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Command } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { decodeKv } from '../../../src/state/values.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from './gateway.ts';
import { QuietFleet } from './quiet-fleet.ts';
import { createSession, cutRegion, formGroups, serversOf } from './regions.ts';
import { Rng } from './rng.ts';
import { difference } from './verdict.ts';

/** What the operator of one side does during the cut. */
interface Steps {
  readonly takesOver: boolean;
  readonly removal: 'none' | 'force-leave' | 'prune';
  readonly restarts: boolean;
}

/** An acknowledged write. Without a value it is a deletion. */
interface Write {
  readonly key: string;
  readonly text: string | undefined;
  readonly side: number;
}

const hourMs = 3_600_000;
const keys = ['', 'r0/', 'r1/'].flatMap((zone) => Array.from({ length: 8 }, (_, n) => `${zone}k${n}`));
const locks = ['r0/lock', 'r1/lock'];

/**
 * Two regions with a group each are cut apart for hours. The operator of region 1 follows "A region is lost" in docs/failures.md,
 * and that of region 0 may do the same. Clients write on both sides. Returns what has gone wrong once the link is back.
 */
export async function playLostRegion(seed: string): Promise<readonly string[]> {
  const quiet = await QuietFleet.start(6, 2, seed);
  await formGroups(quiet);
  // Nobody runs `grapevine join`, and `retry_join` has ended with its first success.
  quiet.fleet.joinsAtStart = false;
  return new LostRegion(quiet, new Rng(seed).split('operators')).play();
}

class LostRegion {
  readonly #quiet: QuietFleet;
  readonly #rng: Rng;
  readonly #problems = new Set<string>();
  /** The last one of each side and key. Side -1 is the fleet before the cut. */
  readonly #writes = new Map<string, Write>();
  #sessions = 0;

  constructor(quiet: QuietFleet, rng: Rng) {
    this.#quiet = quiet;
    this.#rng = rng;
  }

  async play(): Promise<readonly string[]> {
    const [quiet, rng] = [this.#quiet, this.#rng];
    for (const key of keys) await this.#write(quiet.at(0), { key, text: 'before', side: -1 });
    await quiet.pass(2000);
    const heal = cutRegion(quiet, 0);
    await quiet.pass(40_000);
    for (const side of [0, 1])
      if (notesAt(quiet.at(side)).some((note) => note.includes('force-leave')))
        this.#problems.add('status suggests force-leave while the other region may only be cut off');
    await this.#operate(1, {
      takesOver: true,
      removal: rng.pick(['force-leave', 'prune'] as const),
      restarts: rng.chance(0.5),
    });
    await this.#operate(0, {
      takesOver: rng.chance(0.6),
      removal: rng.pick(['none', 'force-leave', 'prune'] as const),
      restarts: rng.chance(0.5),
    });
    const holders = [...(await this.#serveClients(0)), ...(await this.#serveClients(1))];
    await this.#passHours();
    this.#expectQuietStatus(quiet.at(1), 'after the recipe');

    heal();
    await quiet.pass(60_000);
    const apart = quiet.fleet.gateways.filter(({ process }) => process.machine.swim.liveCount() < 6);
    if (apart.length > 0) return [...this.#problems, 'the fleet is not one after a minute'];
    await quiet.pass(20_000);
    for (const gateway of quiet.fleet.gateways) {
      this.#checkWrites(gateway);
      this.#checkLocks(gateway, holders);
    }
    await this.#dropConflicts();
    for (const gateway of quiet.fleet.gateways) this.#expectQuietStatus(gateway, 'after the return');
    return [...this.#problems, difference(quiet.fleet)].filter((text) => text !== undefined);
  }

  async #operate(side: number, { takesOver, removal, restarts }: Steps): Promise<void> {
    const quiet = this.#quiet;
    const at = quiet.at(side);
    const lost = at.process.port.zones().filter(({ group }) => group?.name === `r${1 - side}`);
    if (takesOver && lost[0] !== undefined)
      await quiet.result(at.process.port.zone.takeover(lost[0].prefix, 'lost', true));
    for (const { name } of removal === 'none' ? [] : serversOf(quiet, 1 - side))
      at.propose({ kind: 'force-leave', token: 0, name, prune: removal === 'prune' });
    await quiet.pass(15_000);
    // Each restart raises an incarnation above the one that the other side accuses.
    for (const server of restarts ? serversOf(quiet, side) : []) {
      server.crash('killed');
      quiet.fleet.restart(server);
      await quiet.pass(8000);
    }
  }

  /** Writes, deletes and locks wherever this side accepts it. Returns the locks that were granted. */
  async #serveClients(side: number): Promise<readonly { key: string; session: string }[]> {
    const at = this.#rng.pick(serversOf(this.#quiet, side));
    for (const key of keys.filter(() => this.#rng.chance(0.6)))
      await this.#write(at, { key, text: this.#rng.chance(0.5) ? undefined : this.#rng.hex(8), side });
    const granted = [];
    for (const key of locks) {
      const session = await createSession(this.#quiet, at, ++this.#sessions);
      const outcome = await this.#quiet.do(at, put(key, session, { kind: 'acquire', session }));
      if (outcome.kind === 'kv' && outcome.applied) granted.push({ key, session });
    }
    return granted;
  }

  async #write(at: SimGateway, write: Write): Promise<void> {
    const { key, text, side } = write;
    const command: Command = text === undefined ? { kind: 'kv-delete', key } : put(key, text);
    if ((await this.#quiet.do(at, command)).kind === 'kv') this.#writes.set(`${side} ${key}`, write);
  }

  /** Each side collects the tombstones that it can. */
  async #passHours(): Promise<void> {
    const quiet = this.#quiet;
    await quiet.pass(25_000);
    for (const { clock } of quiet.fleet.gateways) clock.skip(2 * hourMs);
    await quiet.pass(15_000);
    for (const gateway of quiet.fleet.gateways) {
      const stableStamp = gateway.process.machine.stableStamp(gateway.now) ?? Infinity;
      const belowIndex = gateway.now.wallUs - 15 * 60e6;
      await quiet.do(gateway, { kind: 'collect-tombstones', belowIndex, stableStamp, limit: 1000 });
    }
  }

  /** A key has the last write of its owner's side. The other side's write is among that owner's conflicts. */
  #checkWrites(gateway: SimGateway): void {
    for (const key of keys) {
      const stored = gateway.store.get(Kind.kv, key)?.value;
      const owner = this.#ownerSide(key);
      const counts = must(this.#writes.get(`${owner} ${key}`) ?? this.#writes.get(`-1 ${key}`));
      if (textOf(stored) !== counts.text)
        this.#problems.add(
          `${key} is ${textOf(stored) ?? 'deleted'}, and its owner has ${counts.text ?? 'deleted it'}`,
        );
      const fenced = this.#writes.get(`${1 - owner} ${key}`);
      // A collected deletion leaves no trace where the owner has written the key too.
      if (fenced === undefined || (fenced.text === undefined && counts.side === owner)) continue;
      const isListed = serversOf(this.#quiet, owner).some(({ store }) =>
        store
          .setAside('conflicts', 0, 1000)
          .some((each) => each.key === key && textOf(each.value) === fenced.text),
      );
      if (!isListed) this.#problems.add(`a write of ${key} is neither present nor a conflict`);
    }
  }

  #ownerSide(key: string): number {
    const zones = this.#quiet.at(0).process.port.zones();
    const zone = zones
      .filter(({ prefix }) => key.startsWith(prefix))
      .toSorted((a, b) => b.prefix.length - a.prefix.length);
    return zone[0]?.group?.name === 'r0' ? 0 : 1;
  }

  #checkLocks({ store }: SimGateway, granted: readonly { key: string; session: string }[]): void {
    for (const { key, session } of granted)
      if (store.get(Kind.session, session)?.value && store.get(Kind.kv, key)?.ix !== session)
        this.#problems.add(`a session that was granted ${key} is alive, and does not hold it`);
  }

  async #dropConflicts(): Promise<void> {
    for (const gateway of this.#quiet.fleet.gateways)
      for (const { id } of gateway.store.setAside('conflicts', 0, 1000))
        await this.#quiet.do(gateway, { kind: 'conflict-drop', id });
  }

  #expectQuietStatus(gateway: SimGateway, when: string): void {
    for (const text of statusProblems(statusAt(gateway), gateway.now.wallUs / 1000))
      this.#problems.add(`${when}, status says: ${text}`);
  }
}

function textOf(value: Uint8Array | null | undefined): string | undefined {
  return value ? Buffer.from(decodeKv(value).value).toString() : undefined;
}

function notesAt(gateway: SimGateway): readonly string[] {
  return tombstoneNotes({ ...statusAt(gateway), Tombstones: { Count: 1, KeptForConsul: 0 } });
}

function statusAt({ process: { port }, nodeId }: SimGateway): StatusView {
  const { conflicts, quarantined, divergence } = port.counters();
  return {
    ClusterID: port.clusterId,
    Gateway: { ...memberRow(port.self('lan'), nodeId), Version: '' },
    Leader: '',
    Members: port.members('lan').map((member) => memberRow(member, nodeId)),
    Zones: port.zones().map(zoneRow),
    Groups: port.groups.list().map(groupRow),
    Origins: port.origins().map(originRow),
    Index: 1,
    HealthScore: 0,
    Queues: [],
    Conflicts: conflicts,
    Quarantined: quarantined,
    Divergence: { Found: divergence.found, Repaired: divergence.repaired, Last: null },
    Totals: {},
  };
}
