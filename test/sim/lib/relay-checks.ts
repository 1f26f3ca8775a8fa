import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { decodeValue, type ZoneValue } from '../../../src/state/values.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { rowText } from './ledger.ts';

/** A logged register that may be a relay: a value that a source Consul decided. */
interface Logged {
  readonly origin: string;
  readonly seq: number;
  readonly row: Pick<Row, 'kind' | 'key' | 'term'>;
}

/**
 * Decides from the grants which relays count: those logged within the fences of the grant by which their zone was taken
 * back. The class shares no code with the gateways.
 */
export class RelayRules {
  readonly #grants: readonly ZoneValue[];
  readonly #prefixes: readonly string[];

  constructor(fleet: Fleet) {
    const [gateway] = fleet.up;
    this.#grants = (gateway === undefined ? [] : grantsOf(gateway.store)).toSorted((a, b) => a.term - b.term);
    this.#prefixes = fleet.migration.prefixes;
  }

  /** Whether it was logged under a term for which its zone was lent. */
  isRelay({ row }: Logged): boolean {
    return this.#history(row).some(({ term, lent }) => term === row.term && lent === true);
  }

  /** Whether it is a relay that was logged too late to count. */
  isLate(logged: Logged): boolean {
    if (!this.isRelay(logged)) return false;
    const { row, origin, seq } = logged;
    const takenBack = this.#history(row).find(({ term, lent }) => term > row.term && lent !== true);
    if (takenBack === undefined) return false;
    const seen = takenBack.fences?.find((fence) => fence.origin === origin)?.seen ?? '';
    return seq > Number(/\d+$/.exec(seen)?.[0] ?? 0);
  }

  /** The grants of the zone under whose term a row was logged: that of its rule, or one below it. */
  #history({ kind, key, term }: Logged['row']): readonly ZoneValue[] {
    const rule = kind === Kind.kv ? this.#prefixes.find((each) => key.startsWith(each)) : undefined;
    const prefix =
      rule === undefined
        ? undefined
        : this.#grants.find(
            (grant) => grant.term === term && grant.prefix.startsWith(rule) && key.startsWith(grant.prefix),
          )?.prefix;
    return prefix === undefined ? [] : this.#grants.filter((grant) => grant.prefix === prefix);
  }
}

/** Checks that what a gateway has as the source's word is what Consul had at that index. */
export function relayProblem({ migration }: Fleet, gateway: SimGateway, row: Row): string | undefined {
  if (row.kind !== Kind.kv || migration.prefixOf(row.key) === undefined) return undefined;
  if (
    !grantsOf(gateway.store).some(
      ({ prefix, term, lent }) => lent === true && term === row.term && row.key.startsWith(prefix),
    )
  )
    return undefined;
  // The owner restates a register with a conflict under this stamp, below all that Consul says.
  if (row.stamp === 0) return undefined;
  const { source } = migration;
  const said = source.textAt(row.key, row.stamp) ?? null;
  const isTrue =
    row.value === null
      ? said === null
      : said !== null &&
        source.wrote(row.key, row.stamp) &&
        Buffer.from(row.value).includes(Buffer.from(said));
  return isTrue ? undefined : `${rowText(row)} is not what the source had: ${said}`;
}

function grantsOf(store: ReadView): readonly ZoneValue[] {
  const rows = [...store.range(Kind.zone, '', undefined)];
  return rows.flatMap(({ value }) => (value === null ? [] : [decodeValue<ZoneValue>(value)]));
}
