import { Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';
import { zoneOfKey } from '../../../src/state/zones/zones.ts';
import { readReplica } from './clients.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { isAbove, rowText } from './ledger.ts';

/** A deposed leader may serve default reads for so long, where servers that have just restarted elected its successor. */
const overlapMs = 600;

/** Checks that a default read at any server of the group has every write that was acknowledged, unless it is refused. */
export class ServerReads {
  readonly #fleet: Fleet;
  /** By key. */
  readonly #acknowledged = new Map<string, Row>();
  #ballot = { number: 0, sinceMs: 0 };

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /** A gateway has acknowledged a write. */
  written(gateway: SimGateway, key: string, value: string): void {
    const { group, nowMs } = this.#fleet;
    const row = gateway.store.get(Kind.kv, key);
    if (row === undefined || readReplica(gateway, key).value !== value) return;
    if (this.#fleet.writerOf(gateway, row)?.nodeId === group.id) this.#acknowledged.set(key, row);
    const number = gateway.machine?.replica.groups.get(group.id)?.ballot ?? 0;
    if (number > this.#ballot.number) this.#ballot = { number, sinceMs: nowMs };
  }

  read(gateway: SimGateway, key: string): void {
    const { group, excuses, observer, nowMs } = this.#fleet;
    const written = this.#acknowledged.get(key);
    if (written === undefined || nowMs < this.#ballot.sinceMs + overlapMs) return;
    const { run } = gateway;
    gateway.whenAwake(async () => {
      const { port, machine } = gateway.process;
      const isOwner = zoneOfKey(machine.replica.zones, key)?.ownerId === group.id;
      if (!machine.groups.hasSeat(group.id) || !isOwner || !port.isComplete) return;
      const scope = { kind: 'key', key } as const;
      const asked = port.catchUp([scope]);
      const isRefused = typeof (await asked) === 'object';
      if (gateway.run !== run || isRefused || excuses.covers(key)) return;
      // Without a row, the key was deleted and its tombstone collected.
      const row = gateway.store.get(Kind.kv, key);
      if (row !== undefined && isAbove(written, row))
        observer.problem(`${gateway.name}: a default read got ${rowText(row)} after ${rowText(written)}`);
    });
  }
}
