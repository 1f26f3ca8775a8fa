import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { attachedHealth } from '../../src/state/catalog/attached-nodes.ts';
import { Kind } from '../../src/state/kinds.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';
import type { ReadScope } from '../wire/read-scope.ts';

/** For how long the list of locks is reused. It is only asked about copies that are much older. */
const keptMs = 1000;

/** The locks that another region grants, and whose holders may be clients of this region: see rule F7 of before-read.ts. */
export class FarLocks {
  readonly #machine: GatewayMachine;
  readonly #monoMs: () => number;
  #keys: readonly string[] = [];
  #atMs = -Infinity;

  constructor(machine: GatewayMachine, monoMs: () => number) {
    this.#machine = machine;
    this.#monoMs = monoMs;
  }

  /** One such lock of each zone that the scope touches. */
  in(scope: ReadScope): readonly ReadScope[] {
    if (scope.kind !== 'key' && scope.kind !== 'prefix') return [];
    if (this.#monoMs() - this.#atMs > keptMs) [this.#keys, this.#atMs] = [this.#find(), this.#monoMs()];
    const { zones } = this.#machine.replica;
    const keys = this.#keys.filter((key) =>
      scope.kind === 'key' ? key === scope.key : key.startsWith(scope.prefix),
    );
    const byZone = new Map(keys.map((key) => [zoneOfKey(zones, key)?.prefix, key]));
    return [...byZone.values()].map((key) => ({ kind: 'key', key }));
  }

  #find(): readonly string[] {
    const { replica, groups, swim } = this.#machine;
    const here = swim.self.facts.region;
    const gateways = new Map(swim.members().map(({ facts }) => [facts.name.toLowerCase(), facts.region]));
    /** Where the session's node is attached now. If that is not known, it may be here. */
    const regionOf = (id: string): string => {
      const session = getSession(replica.view, id);
      const node = session === undefined ? '' : sessionValue(session).node.toLowerCase();
      const health = attachedHealth(replica.view, node);
      return (health ? groups.regionOf(replica.writerOf(health) ?? '') : gateways.get(node)) ?? here;
    };
    return [...replica.view.indexed(Kind.kv)].flatMap(({ key, value, ix }) => {
      if (value === null || !ix) return [];
      const isFar = groups.regionOf(zoneOfKey(replica.zones, key)?.ownerId ?? '') !== here;
      return isFar && regionOf(ix) === here ? key : [];
    });
  }
}
