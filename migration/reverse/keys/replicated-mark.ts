import { hash } from 'node:crypto';
import { z } from 'zod';
import { parseJson } from '../../../compat/wire/go-json.ts';
import type { Row } from '../../../src/state/store.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import { Trouble, type SourceContinuityOptions } from './source-continuity.ts';

const saveEveryMs = 1000;
const spansShape = z.array(
  z.object({ prefix: z.string(), except: z.array(z.string()), term: z.number(), stamp: z.number() }),
);

/** The writes of one term, up to a stamp, to the keys of one zone. `except`: the zones that were below it at that time. */
export type Span = z.infer<typeof spansShape>[number];

type Options = Pick<SourceContinuityOptions, 'gateway' | 'rule' | 'consul' | 'store'> & {
  readonly zones: Zones;
};

/**
 * Tells the next owner of a zone, or the next leader of a group, which writes its predecessors have replicated. Each gateway keeps
 * its mark at Consul, so a restore sets it back with the keys.
 *
 *     stamp 10   PUT a, replicated     the mark says 10
 *     stamp 20   PUT b, still queued   the leader dies
 *
 * If both keys differ at Consul, the next leader sends `b`, and knows that somebody else has written `a`.
 */
export class ReplicatedMark {
  readonly #options: Options;
  readonly #ruleHash: string;
  /** By term. */
  #inherited: ReadonlyMap<number, readonly Span[]> | undefined;
  readonly #unsaved = new Map<string, Span>();
  #savedMs = -Infinity;

  constructor(options: Options) {
    this.#options = options;
    this.#ruleHash = hash('sha256', options.rule.prefix).slice(0, 16);
  }

  async load(): Promise<void> {
    if (this.#inherited !== undefined) return;
    const folder = gatewayKey.replicated(this.#ruleHash, '');
    const answer = await this.#options.consul.reader.list(folder);
    if (answer.kind !== 'list') throw new Trouble(`${folder} at Consul is too large to be read`);
    const spans = answer.entries.flatMap(({ value }) => decode(Buffer.from(value).toString()));
    this.#inherited = Map.groupBy(spans, ({ term }) => term);
  }

  /** Whether Consul had this version from a predecessor. */
  covers({ key, term, stamp }: Row): boolean {
    const isBelow = (prefix: string): boolean => key.startsWith(prefix);
    return (this.#inherited?.get(term) ?? []).some(
      (span) => stamp <= span.stamp && isBelow(span.prefix) && !span.except.some(isBelow),
    );
  }

  /** To be called with each row that is taken from the queue. */
  note({ key, term, stamp }: Row): void {
    const { zones } = this.#options;
    const prefix = zones.ofKey(key)?.value.prefix ?? '';
    const id = `${term} ${prefix}`;
    const known = this.#unsaved.get(id);
    if (known !== undefined && known.stamp >= stamp) return;
    const except =
      known?.except ??
      zones.under(prefix).flatMap(({ value }) => (value.prefix === prefix ? [] : value.prefix));
    this.#unsaved.set(id, { prefix, except, term, stamp });
  }

  get unsaved(): readonly Span[] {
    return [...this.#unsaved.values()];
  }

  get dueMs(): number {
    return this.#unsaved.size === 0 ? Infinity : this.#savedMs + saveEveryMs;
  }

  /** `spans`: what was `unsaved` at a time up to which Consul has every write. */
  async saveIfDue(spans: readonly Span[]): Promise<void> {
    const { gateway, consul, store, rule } = this.#options;
    if (spans.length === 0 || gateway.clock.monoMs() < this.dueMs) return;
    this.#savedMs = gateway.clock.monoMs();
    const stored = await consul.readText(gatewayKey.replicated(this.#ruleHash, gateway.nodeName));
    const highest = new Map(
      [...decode(stored.value), ...spans]
        .toSorted((a, b) => a.stamp - b.stamp)
        .map((span) => [JSON.stringify([span.term, span.prefix, span.except]), span]),
    );
    // The progress key has another index if Consul was restored, or if another gateway has taken over.
    const unchanged = {
      key: gatewayKey.progress(gateway.nodeName, rule.prefix),
      index: store.progress(rule.prefix),
      value: '',
    };
    await consul.setText({ ...stored, value: JSON.stringify([...highest.values()]) }, { unchanged });
    for (const [id, span] of this.#unsaved) if (spans.includes(span)) this.#unsaved.delete(id);
  }
}

function decode(text: string): readonly Span[] {
  const json = parseJson(text);
  return (json.ok ? spansShape.safeParse(json.value).data : undefined) ?? [];
}
