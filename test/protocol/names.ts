import { headOf, parseRanges, rangesText, type SeqRanges } from '../../src/crdt/seq-ranges.ts';
import type { GroupValue } from '../../src/state/groups.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import { decodeKv, decodeValue, type ZoneValue } from '../../src/state/values.ts';

interface Register {
  readonly kind: number;
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** Writes ids, places in logs and registers for a reader of scenarios. */
export class Names {
  readonly #names = new Map<string, string>();
  readonly #terms: string[] = [];

  /** `ids`: everything by which messages refer to the gateway: its node id, the id of its log, its address. */
  add(name: string, ...ids: readonly string[]): void {
    for (const id of ids) this.#names.set(id, name);
  }

  of(id: string): string {
    return this.#names.get(id) ?? id;
  }

  /** `g1:4`: the fourth entry of the log of g1. */
  dot(origin: string, seq: number): string {
    return `${this.of(origin)}:${seq}`;
  }

  position({ origin, seq }: { readonly origin: string; readonly seq: number }): string {
    return this.dot(origin, seq);
  }

  /** `g1:2-4,7`. */
  dots(origin: string, ranges: SeqRanges): string {
    return `${this.of(origin)}:${rangesText(ranges)}`;
  }

  /** Puts 1, 2, 3 … in the place of terms, which are large numbers, in the order in which they come up. */
  countTerms(text: string): string {
    return text.replaceAll(/(term |_gw\/term\/[^ =]*=)(\d+)/g, (_, before: string, term: string) => {
      if (!this.#terms.includes(term)) this.#terms.push(term);
      return `${before}${this.#terms.indexOf(term) + 1}`;
    });
  }

  /** A register with its value. */
  register({ kind, key, value }: Register): string {
    const kindName = Object.entries(Kind).find(([, number]) => number === kind)?.[0] ?? `kind ${kind}`;
    if (value === null) return `${kind === Kind.kv ? '' : `${kindName} `}${key} deleted`;
    switch (kind) {
      case Kind.kv:
        return `${key}=${new TextDecoder().decode(decodeKv(value).value)}`;
      case Kind.zone:
        return this.#grant(decodeValue<ZoneValue>(value));
      case Kind.migration: {
        const { prefix, phase, term } = decodeValue<PhaseRule>(value);
        return `rule ${prefix} in phase ${phase}, term ${term}`;
      }
      case Kind.group: {
        const { name, leaderId, ballot } = decodeValue<GroupValue>(value);
        return ballot === 0 ? `group ${name}` : `group ${name} led by ${this.of(leaderId)}`;
      }
      default:
        return `${kindName} ${key}`;
    }
  }

  #grant({ prefix, ownerId, term, lent, fences = [] }: ZoneValue): string {
    const owner = `${this.of(ownerId)}${lent === true ? ', lent to the source' : ''}`;
    const grant = `zone "${prefix}" of ${owner}, term ${term}`;
    if (fences.length === 0) return grant;
    return `${grant}, fence ${fences.map(({ origin, seen }) => this.dot(origin, headOf(parseRanges(seen)))).join(' ')}`;
  }
}
